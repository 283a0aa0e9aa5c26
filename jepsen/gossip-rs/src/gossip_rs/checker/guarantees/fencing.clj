(ns gossip-rs.checker.guarantees.fencing
  "S2: every grant raises the fence, and a write with an old fence is refused."
  (:require
   [gossip-rs.history :as h]))

(def ^:private violation (partial h/violation "S2"))

(defn- running-maximum
  "From [shard position fence] tuples to a sorted map of position to the highest
  fence so far."
  [observations]
  (let [observations (sort-by second observations)
        positions    (map second observations)
        maximums     (reductions max (map peek observations))]
    (into (sorted-map) (map vector positions maximums))))

(defn- known-fences
  "Returns a function of a shard and a position: the highest fence that a response
  had shown before that position."
  [calls]
  (let [observations (concat (for [call  calls
                                   :when (or (h/grant? call)
                                             (and (h/ok? call) (= :unpark (:f call))))]
                               [(h/shard call) (:to call) (h/fence call)])
                             (for [[call record] (h/records calls)]
                               [(:shard record) (:to call) (:fence record)]))
        highest      (-> (group-by first (filter peek observations))
                         (update-vals running-maximum))]
    (fn [shard position]
      (or (some-> (get highest shard) (rsubseq < position) first val)
          0))))

(defn- ^:check repeated-fences
  [calls]
  (for [[[shard fence] grants] (group-by (juxt h/shard h/fence) (filter h/grant? calls))
        :when (next (distinct (keep (comp :op-id :in) grants)))]
    (apply violation (str shard ": fence " fence " was granted twice") grants)))

(defn- ^:check old-fences
  [calls]
  (let [known-fence (known-fences calls)]
    (for [{:keys [f since], :as call} calls
          :let  [fence (h/fence call)]
          :when (and fence (h/ok? call) (or (h/grants f) (h/writes f)))
          :let  [known (known-fence (h/shard call) since)]]
      (when (if (h/grants f) (<= fence known) (< fence known))
        (violation (str (h/shard call) ": " (name f) " succeeded with fence " fence
                        ", although the fence was already " known)
                   call)))))

(defn check
  [calls]
  (concat (repeated-fences calls) (old-fences calls)))
