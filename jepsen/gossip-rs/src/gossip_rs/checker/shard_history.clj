(ns gossip-rs.checker.shard-history
  "Derives each shard's operations for `gossip-rs.checker.model` from the calls.

  An operation has :shard, :f, :value, the :call that it comes from, and that
  call's :type, :from and :to. One of type :info may or may not have happened."
  (:require
   [clojure.set :as set]
   [gossip-rs.checker.model :as model]
   [gossip-rs.history :as h]))

(defn- operation
  "Other recorders write a cursor with a token as a map."
  [call shard f value]
  (assoc (select-keys call [:type :from :to])
         :call call
         :shard shard
         :f f
         :value (cond-> value
                  (map? (:cursor value)) (update :cursor :key))))

(defn- ^:excuse effect-clock
  "The lease clock at a call's effect. A replayed response has a later one."
  [{{:keys [index effect clock]} :log}]
  (when (= index effect)
    clock))

(defn- ^:excuse request-effects
  "The calls that stand for one request's effects, each from its first try. A later
  success is another effect only if the service had forgotten the op id. It then
  has another fence, or was decided in the log entry of its effect."
  [tries]
  (let [[success & later] (filter h/ok? tries)
        outcome           (juxt h/shard h/fence)
        repeated          (fn [seen call]
                            (and (not (effect-clock call))
                                 (some #(= (outcome %) (outcome call)) seen)))]
    (for [call (if success
                 (reduce #(if (repeated %1 %2) %1 (conj %1 %2)) [success] later)
                 (take 1 (filter h/possible? tries)))]
      (assoc call :from (:from (first tries))))))

(defn- request-key
  "A reused op id belongs to another request."
  [{:keys [f in from]}]
  (if (:op-id in)
    [f (select-keys in [:op-id :worker :fence])]
    from))

(defn- effects
  [calls]
  (mapcat request-effects (vals (group-by request-key calls))))

(defn- mutations
  [effects]
  (for [{:keys [f in out], :as call} effects
        :when (or (h/grant? call) (h/writes f) (#{:unpark :skip} f))]
    (operation call
               (h/shard call)
               (if (h/grants f) :grant f)
               (-> (merge in out)
                   (select-keys [:worker :fence :cursor :granted :deadline])
                   (assoc :clock (effect-clock call))))))

(defn- ^:excuse undecided?
  "Only a refusal with a log position was decided by the state machine."
  [call]
  (nil? (:clock (:log call))))

(defn- ^:excuse may-be-over-limit?
  "In one of the `limited` runs, :lease-held may be about other shards."
  [limited run reason]
  (and (= :lease-held reason) (limited run)))

(defn- refusals
  [calls]
  (let [limited (set (for [call  calls
                           :when (= :set-run-limit (:f call))]
                       (:run (:in call))))]
    (for [{:keys [type in error log], :as call} calls
          :let  [reason (when (sequential? error) (first error))]
          :when (and (= :fail type)
                     (:shard in)
                     (not (undecided? call))
                     (model/refusals reason)
                     (not (may-be-over-limit? limited (:run in) reason)))]
      (-> (operation call (:shard in) :refusal
                     (assoc (select-keys in [:fence :cursor])
                            :reason reason
                            :clock (:clock log)))
          (assoc :type :ok)))))

(defn- reads
  [calls]
  (for [[call record] (h/records calls)]
    (operation call (:shard record) :read
               (-> (select-keys record [:status :fence :cursor :worker])
                   (set/rename-keys {:worker :holder})))))

(defn- missing-fences
  "The fences that no known grant explains. The one after the highest may be
  known only from the refusals that it caused."
  [ops]
  (let [fences (fn [fs] (keep #(when (fs (:f %)) (:fence (:value %))) ops))]
    (when-let [seen (seq (fences #{:grant :read}))]
      (remove (set (fences #{:grant}))
              (range (reduce min seen) (+ 2 (reduce max seen)))))))

(defn- ^:excuse lost-grants
  "A request without a response, or its duplicate, may have been granted. Each
  missing fence may then belong to such a grant, and so may the shard's first.
  `unanswered` has those requests by shard, and the claims under nil."
  [unanswered shard ops]
  (when-let [call (first (sort-by :from (keep (comp first unanswered) [nil shard])))]
    (for [fence (cons nil (missing-fences ops))]
      (-> (operation call shard :lost-grant {:fence fence})
          (assoc :type :info, :to Long/MAX_VALUE)))))

(defn by-shard
  "Returns {shard operations}, each in the order of invocation."
  [calls]
  (let [effects    (effects calls)
        runs       (h/runs-by-shard calls)
        run-ends   (->> effects
                        (filter (comp #{:cancel-run :fail-run} :f))
                        (group-by (comp :run :in)))
        unanswered (->> calls
                        (filter #(and (h/grants (:f %))
                                      (or (= :info (:type %)) (:duplicated? %))))
                        (group-by (comp :shard :in)))]
    (into (sorted-map)
          (for [[shard ops] (group-by :shard (concat (mutations effects)
                                                     (refusals calls)
                                                     (reads calls)))
                :when       shard]
            [shard (->> (concat ops
                                (map #(operation % shard :cancel {})
                                     (run-ends (runs shard)))
                                (lost-grants unanswered shard ops))
                        (sort-by :from)
                        vec)]))))
