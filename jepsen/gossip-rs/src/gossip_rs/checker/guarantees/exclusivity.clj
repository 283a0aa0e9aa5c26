(ns gossip-rs.checker.guarantees.exclusivity
  "S1: two leases on a shard never overlap on the lease clock, and two workers
  never believe that they hold a shard at once."
  (:require
   [gossip-rs.history :as h]))

(def ^:private violation (partial h/violation "S1"))

(defn- renewal?
  [call]
  (and (h/ok? call) (= :renew (:f call))))

(defn- ^:excuse may-release?
  [call]
  (and (h/possible? call)
       (#{:release :complete :park :split-replace} (:f call))))

(defn- lease
  "Summarizes the calls under one fence, or returns nil if it was never granted."
  [[fence calls]]
  (when-let [grants (seq (filter h/grant? calls))]
    (let [responses (map :out (concat grants (filter renewal? calls)))
          latest    #(reduce max 0 (keep % responses))]
      {:fence          fence
       :call           (first grants)
       :granted        (reduce min (keep (comp :granted :out) grants))
       :deadline       (latest :deadline)
       :believed-from  (reduce min (map :ended grants))
       :believed-until (latest :believed-until)
       :releases       (filter may-release? calls)})))

(defn- leases
  "A shard's leases, in the order of their fences."
  [calls]
  (keep lease (sort-by key (dissoc (group-by h/fence calls) nil))))

(defn- ^:excuse released-before?
  "Whether a release of lease `a` was requested before the grant of `b` returned."
  [a b]
  (some #(< (:since %) (:to (:call b))) (:releases a)))

(defn- ^:excuse relied-until
  "A holder stops relying on its lease when it requests a release."
  [{:keys [believed-until releases]}]
  (reduce min believed-until (map :began releases)))

(defn- ^:check lease-overlap
  [shard a b]
  (when (and (< (:granted b) (:deadline a)) (not (released-before? a b)))
    (violation (str shard ": fence " (:fence b) " was granted "
                    (- (:deadline a) (:granted b)) " ms before the lease with fence "
                    (:fence a) " expired")
               (:call a)
               (:call b))))

(defn- ^:check belief-overlap
  [shard a b]
  (when (< (:believed-from b) (relied-until a))
    (violation (str shard ": fence " (:fence b) " was granted while the holder"
                    " of fence " (:fence a) " still relied on its lease")
               (:call a)
               (:call b))))

(defn- ^:check shared-fences
  [shard calls]
  (for [[fence grants] (group-by h/fence (filter h/grant? calls))
        :when          (next (distinct (map (comp :worker :in) grants)))]
    (apply violation (str shard ": fence " fence " belongs to two workers") grants)))

(defn- ^:check section-overlaps
  "One result for each pair of consecutive sections: a violation or nil."
  [shard calls]
  (for [[a b] (->> calls
                   (filter #(and (h/ok? %) (= :section (:f %))))
                   (sort-by (comp :entered :out))
                   (partition 2 1))]
    (when (and (< (:entered (:out b)) (:left (:out a)))
               (not= (h/fence a) (h/fence b)))
      (violation (str shard ": two holders were in their sections at once") a b))))

(defn check
  "Beliefs are checked only if `beliefs?`, because they depend on clock rates."
  [beliefs? calls]
  (mapcat (fn [[shard calls]]
            (concat (shared-fences shard calls)
                    (for [[a b] (partition 2 1 (leases calls))]
                      (or (lease-overlap shard a b)
                          (when beliefs?
                            (belief-overlap shard a b))))
                    (when beliefs?
                      (section-overlaps shard calls))))
          (h/by-shard calls)))
