(ns gossip-rs.random-edits
  "Draws a part of a recorded run from a seed, and one edit of it."
  (:require
   [gossip-rs.edits :as edits]
   [gossip-rs.history :as h]
   [gossip-rs.random :as random]))

(defn- spread-entries
  "Doubles the log indexes, so that an entry is free after each call."
  [call]
  (reduce (fn [call k]
            (cond-> call
              (k (:log call)) (update-in [:log k] * 2)))
          call
          [:index :effect :status-index]))

(defn service-calls
  "The calls on runs and shards. Their reads are not final, so progress is not required."
  [calls]
  (for [{:keys [f], :as call} calls
        :when (or (h/mutations f) (#{:read-shard :read-run :section} f))]
    (-> (spread-entries call)
        (update :in dissoc :final?)
        (cond-> (:out call) (update :out dissoc :final?)))))

(defn- run
  [call]
  (:run (:in call)))

(defn- lose-response
  [{:keys [f], :as call}]
  (when (h/mutations f)
    (edits/unanswered call)))

(defn- excerpt
  "The calls of the target's run, and of the deleted runs, which raise its first fences.
  Half of the excerpts end early, and a third lack responses near the target."
  [rng calls target]
  (let [runs     (conj (set (map run (filter #(= :delete-run (:f %)) calls))) (run target))
        end      (if (zero? (random/below rng 2))
                   h/never
                   (+ (h/position target) 1 (random/below rng 200)))
        is-lossy (zero? (random/below rng 3))
        is-lost  #(or (and (< end (:to %)) (not= h/never end))
                      (and is-lossy
                           (not= target %)
                           (h/shard %)
                           (= (h/shard target) (h/shard %))
                           (zero? (random/below rng 5))))]
    (->> (filter #(and (runs (run %)) (< (:from %) end)) calls)
         (into [] (keep #(if (is-lost %) (lose-response %) %))))))

(defn- paths
  "The paths to each field, list and element of a value."
  [value]
  (for [[k inner] (cond
                    (map? value)    (sort-by key value)
                    (vector? value) (map-indexed vector value))
        path      (cons [] (paths inner))
        :when     (or (seq path) (not (map? inner)))]
    (into [k] path)))

(defn- field-name
  [path]
  (last (filter keyword? path)))

(defn known-values
  "The values that each field has in these calls."
  [calls]
  (let [fields (for [call calls
                     path (paths (select-keys call [:in :out]))
                     :let [value (get-in call path)]
                     :when (not (coll? value))]
                 [(field-name path) value])]
    (update-vals (group-by first (distinct fields)) #(mapv second %))))

(defn- other-value
  [rng known k value]
  (let [offset (* (random/pick rng [-1 1]) (random/pick rng [1 1 1 2 500 2500]))
        is-key (and (#{:start :end :cursor :at :cuts} k) (string? value))
        near   (random/pick rng [true false])]
    (cond
      (vector? value)                            (if (seq value) (pop value) [1])
      (#{:believed-until :entered :left} k)      (+ value (* offset 1000000))
      (number? value)                            (max 1 (+ value offset))
      (boolean? value)                           (not value)
      (and is-key near)                          (->> (+ (Long/parseLong value 16) offset)
                                                      (max 1)
                                                      (format "%08x"))
      :else                                      (random/pick rng (known k)))))

(def ^:private reasons
  [:run-not-found :run-exists :run-not-open :run-not-started :run-ended :run-unfinished
   :run-not-ended :shard-not-found :shard-terminal :shard-parked :shard-not-parked :lease-held
   :no-shard-free :fence-mismatch :lease-expired :not-owner :cursor-regression
   :cursor-out-of-range :split-point-invalid])

(defn- absent-token?
  "The :ids are read from a cursor's token, so a record without a cursor has none."
  [call path]
  (and (= :ids (peek path))
       (nil? (:cursor (get-in call (pop path))))))

(defn- change-field
  "A response repeats the fields of its request, so those change in both."
  [rng known {:keys [in out log], :as call}]
  (let [answer     (apply dissoc out (keys in))
        fields     {:in  (dissoc in :node :hold-ms :reason)
                    :out (dissoc answer :applied)
                    :log (select-keys log [:index :clock])}
        path       (random/pick rng (remove (partial absent-token? call) (paths fields)))
        known      (cond-> known
                     (= :in (first path)) (update (field-name path) (partial remove nil?)))
        value      (other-value rng known (field-name path) (get-in call path))
        edited     (assoc-in call path value)]
    [(str "changed " (pr-str path) " to " (pr-str value))
     (cond-> edited
       (and out (= :in (first path))) (update :out merge (:in edited))
       (and (= [:log :index] path) (= (:index log) (:effect log)))
       (assoc-in [:log :effect] value))]))

(defn- change-outcome
  "A success needs fields of its own, unless it only repeats the request."
  [rng {:keys [f type log], :as call}]
  (let [reason (random/pick rng reasons)]
    (cond
      (nil? log)
      ["failed before the log" (assoc (edits/unsent call) :to (+ (:from call) 1/2))]

      (and (= :fail type)
           (#{:checkpoint :release :complete :park :skip :delete-run} f)
           (zero? (random/below rng 2)))
      ["accepted" (edits/accepted call)]

      :else
      [(str "refused with " reason) (edits/rejected call reason)])))

(defn- copy-after
  "A new request like `call`, which is decided in the free entry after `other`."
  [other {:keys [out], :as call}]
  (let [{:keys [index clock]} (:log other)
        shift                 (- clock (:granted out clock))]
    (cond-> (-> (merge call (select-keys other [:began :ended]))
                (assoc :from (+ (:from other) 1/4), :to (+ (:to other) 1/4))
                (assoc :log {:index (inc index), :effect (if out (inc index) 0), :clock clock})
                (assoc-in [:in :op-id] "added"))
      out            (update :out #(-> (dissoc % :believed-until) (assoc :op-id "added")))
      (:granted out) (update :out #(-> (update % :granted + shift) (update :deadline + shift))))))

(defn- add-call
  [rng calls target]
  (let [decided (filter #(and (h/mutations (:f %))
                              (:clock (:log %))
                              (= [(run target) (h/shard target)] [(run %) (h/shard %)]))
                        calls)]
    (when-let [original (random/pick rng decided)]
      (let [other (random/pick rng decided)
            copy  (copy-after other original)]
        [(str "added a copy of the " (name (:f original)) " at " (:from original)
              " after the call at " (:from other))
         (conj calls copy)]))))

(defn- checkpoints
  [calls]
  (set (filter #(= :checkpoint (:f %)) calls)))

(defn draw
  "Returns the :calls with one edit, a :description, and whether it :changes-checkpoints?"
  [seed calls known]
  (let [rng       (random/rng "edit" seed)
        target    (random/pick rng calls)
        calls     (excerpt rng calls target)
        others    (filterv #(not= (:from target) (:from %)) calls)
        replacing (fn [[description call]] [description (conj others call)])
        [description edited]
        (case (random/weighted rng [[6 :field] [2 :outcome] [1 :drop] [1 :add]])
          :field   (replacing (change-field rng (assoc known :run (distinct (map run calls)))
                                            target))
          :outcome (if (= :section (:f target))
                     ["dropped" others]
                     (replacing (change-outcome rng target)))
          :drop    ["dropped" others]
          :add     (or (add-call rng calls target) ["unchanged" calls]))]
    {:calls                (sort-by :from edited)
     :changes-checkpoints? (not= (checkpoints calls) (checkpoints edited))
     :description          (str "seed " seed ": the " (name (:f target)) " at " (:from target)
                                ": " description)}))
