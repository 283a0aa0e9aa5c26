(ns gossip-rs.checker.shard-history
  "Derives each shard's operations for `gossip-rs.checker.model` from the outcomes.

  An operation has :shard, :f, :value, the outcome that it comes from as its :call,
  and that outcome's :type, :from, :to and :order."
  (:require
   [gossip-rs.checker.lease :as lease]
   [gossip-rs.checker.model :as model]
   [gossip-rs.checker.outcomes :as outcomes]
   [gossip-rs.history :as h]))

(defn- operation
  [{:keys [at to reason], :as outcome} shard f value]
  (assoc (select-keys outcome [:type :from :to :order])
         :call outcome
         :shard shard
         :f f
         :value (assoc value :at at, :to to, :reason reason)))

(defn- optional
  "Makes an operation one that may have happened at any time after its start."
  [op]
  (-> (dissoc op :order)
      (assoc :type :info, :to h/never)
      (assoc-in [:value :at :latest] outcomes/unbounded)))

(defn- fields
  "Other recorders write a cursor with a token as a map."
  [value ks]
  (cond-> (select-keys value ks)
    (and (map? (:cursor value)) (some #{:cursor} ks)) (update :cursor :key)))

(def ^:private grant-fields
  [:shard :fence :start :end :cursor :ids :worker :deadline])

(defn- children
  [{:keys [out]}]
  (or (:children out) (some-> (:residual out) vector)))

(defn- split-range
  "What the children of a split show of their parent's range."
  [{:keys [f], :as outcome}]
  (when-let [created (children outcome)]
    (merge (when (= :split-replace f)
             (select-keys (first created) [:start]))
           (select-keys (last created) [:end]))))

(defn- request
  [limited? {:keys [f in out], :as outcome}]
  (let [worker (or (:worker in) (:worker out))]
    (operation outcome
               (or (:shard in) (:shard out))
               (if (h/grants f) :grant f)
               {:request     (assoc (fields in [:worker :fence :cursor :ids])
                                    :cuts (or (:cuts in) (some-> (:at in) vector)))
                :holders     (if worker {worker -1} :unknown)
                :durations   (keep :lease-ms [in])
                :limited?    limited?
                :split-range (split-range outcome)
                :response    (fields out (case f
                                           (:acquire :claim) grant-fields
                                           :renew            [:deadline]
                                           :unpark           [:fence]
                                           []))})))

(defn- unanswered-grant?
  [{:keys [f type]}]
  (and (h/grants f) (= :info type)))

(defn- requests
  [outcomes]
  (let [limited? (boolean (some #(= :set-run-limit (:f %)) outcomes))]
    (for [{:keys [f reason], :as outcome} (remove unanswered-grant? outcomes)
          :when (and (h/shard-mutations f)
                     (h/shard outcome)
                     (or (nil? reason) (model/refusals reason)))]
      (request limited? outcome))))

(defn- reads
  "A read of a run also shows that the shards which it omits do not exist."
  [shards outcomes]
  (for [{:keys [f in out reason], :as outcome} outcomes
        :let [absent (fn [shard] {:shard shard, :status :absent})]
        record (cond
                 (= [:read-shard :shard-not-found] [f reason]) [(absent (:shard in))]
                 reason                                        nil
                 (= :read-shard f)                             [(merge (select-keys in [:shard])
                                                                       out)]
                 (and (= :read-run f) (:shards out))
                 (concat (:shards out)
                         (map absent (remove (set (map :shard (:shards out))) shards))))]
    (operation outcome
               (or (:shard in) (:shard record))
               :read
               {:response (fields record (if (= :absent (:status record))
                                           [:status]
                                           (cons :status grant-fields)))})))

(defn- creation
  [outcome shard & {:as known}]
  (operation outcome shard :create
             {:response (merge {:shard  shard,    :status :active,  :fence :unknown, :lease nil
                                :cursor :unknown, :ids    :unknown, :start :unknown
                                :end   :unknown}
                               known)}))

(defn- heir
  "The child that inherits its parent's cursor."
  [{:keys [out]}]
  (:shard (first (:children out))))

(defn- creations
  "`first-fence` is a function of the creating outcome."
  [first-fence outcomes]
  (for [{:keys [f in], :as outcome} (remove :reason outcomes)
        {:keys [shard start end]}   (if (= :register f) (:shards in) (children outcome))]
    (creation outcome shard (cond-> {:start start, :end end, :fence (first-fence outcome)}
                              (not= shard (heir outcome)) (assoc :cursor nil, :ids [])))))

(defn- ^:excuse unseen-creations
  "How a shard without a recorded creation may have begun: before the history, if that
  lacks its run's registration, or else in a split without a response."
  [outcomes shard]
  (if (some #(= :register (:f %)) outcomes)
    (take 1 (for [{:keys [f type], :as outcome} outcomes
                  :when (and (#{:split-replace :split-residual} f)
                             (= :info type)
                             (= (h/root shard) (h/root (h/shard outcome))))]
              (creation outcome shard)))
    (for [state (cons {:lease lease/unknown}
                      (for [status [:active :parked :done :split :cancelled]]
                        {:status status}))]
      (optional (creation {:from -1, :at {:earliest 0}} shard state)))))

(defn- inherited-cursors
  "The first response that shows an heir's cursor also shows its parent's, unless a
  write may have moved it by then."
  [ops-by-shard outcomes]
  (for [split (filter heir outcomes)
        :let  [ops   (ops-by-shard (heir split))
               moves (filter #(and (:cursor (:request (:value %))) (not (:reason (:value %)))) ops)
               moved (reduce min h/never (map :from moves))]
        op    (take 1 (filter #(and (not= :create (:f %))
                                    (contains? (:response (:value %)) :cursor)
                                    (< (:to %) moved))
                              ops))]
    (operation (:call op) (h/shard split) :read
               {:response (select-keys (:response (:value op)) [:cursor :ids])})))

(defn- run-ends
  [outcomes]
  (for [{:keys [f], :as outcome} (remove :reason outcomes)
        :let  [effect ({:cancel-run :cancel, :fail-run :cancel, :complete-run :end-run
                        :delete-run :delete} f)]
        :when effect]
    (operation outcome nil effect {})))

(defn- useful-lost-grants
  "An upper bound for the grants without a response that can explain anything: one for
  each fence that lacks a response, one for each :lease-held, and one at each end."
  [ops]
  (let [values  (map :value ops)
        fences  (filter number?
                        (mapcat (juxt (comp :fence :request) (comp :fence :response)) values))
        spanned (if (seq fences) (- (reduce max fences) (reduce min fences)) 0)
        granted (count (filter #(and (= :grant (:f %)) (not (:reason (:value %)))) ops))
        refused (count (filter #(= :lease-held (:reason %)) values))]
    (+ (max 0 (- (inc spanned) granted)) refused 2)))

(defn- ^:excuse lost-grants
  "Each request without a response may have been granted once, to its own worker.
  `unanswered` has those for this shard and the claims, in the order of invocation."
  [unanswered shard ops]
  (let [last-response (reduce max -1 (map :to (filter h/ok? ops)))
        candidates    (take-while #(< (:from %) last-response) unanswered)
        workers       (map (comp :worker :in) candidates)
        durations     (map (comp :lease-ms :in) candidates)
        value         {:holders        (if (every? some? workers)
                                         (zipmap (reverse workers) (map :from (reverse candidates)))
                                         :unknown)
                       :durations      (when (every? some? durations) (set durations))
                       :granted-fences (set (for [{:keys [f value]} ops
                                                  :when (= :grant f)]
                                              (:fence (:response value))))}]
    (for [[number outcome] (map-indexed vector (take (useful-lost-grants ops) candidates))]
      (operation outcome shard :lost-grant (assoc value :number number)))))

(defn- shards-of-run
  [first-fence outcomes]
  (let [created    (group-by :shard (creations first-fence outcomes))
        used       (group-by :shard (concat (requests outcomes) (reads (keys created) outcomes)))
        inherited  (group-by :shard (inherited-cursors used outcomes))
        ends       (run-ends outcomes)
        unanswered (filter unanswered-grant? outcomes)]
    (for [shard (distinct (concat (keys used) (keys created)))
          :when (or (used shard) (seq ends) (next (created shard)))
          :let  [ops (concat (or (created shard) (unseen-creations outcomes shard))
                             (used shard)
                             (inherited shard)
                             ends)
                 own (filter #(contains? #{nil shard} (:shard (:in %))) unanswered)]]
      [shard (vec (sort-by :from (concat ops (lost-grants own shard ops))))])))

(defn- ^:excuse first-fences
  "Returns a function of a shard's creation: its first fence. That is 0, unless the
  deletion of a run may have raised it. A run whose registration is not in the history
  may have been deleted at any time."
  [outcomes-by-run]
  (let [deletions (for [[_ outcomes] outcomes-by-run
                        :let [performed (group-by :f (remove :reason outcomes))]]
                    (if (some performed [:create-run :register])
                      (:from (first (performed :delete-run)) h/never)
                      -1))
        raised    (reduce min h/never deletions)]
    #(if (< raised (:to %)) :unknown 0)))

(defn by-shard
  "Returns {[run shard] {:init state, :ops operations}}. Old histories may omit a
  call's run, which is then taken from the other calls."
  [calls outcomes]
  (let [runs        (h/runs-by-shard calls)
        by-run      (group-by #(or (:run (:in %)) (runs (h/shard %))) outcomes)
        first-fence (first-fences by-run)]
    (into (sorted-map)
          (for [[run outcomes] by-run
                [shard ops]    (shards-of-run first-fence outcomes)]
            [[run shard] {:init model/init, :ops ops}]))))
