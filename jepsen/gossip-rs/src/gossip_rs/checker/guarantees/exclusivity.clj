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
    (let [responses (concat grants (filter renewal? calls))]
      {:fence     fence
       :call      (first grants)
       :granted   (reduce min (keep (comp :granted :out) grants))
       :deadline  (reduce max 0 (keep (comp :deadline :out) responses))
       :responses responses
       :releases  (filter may-release? calls)})))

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
  [{:keys [releases]} response]
  (reduce min (:believed-until (:out response) 0) (map :began releases)))

(defn- ^:check lease-overlap
  [shard a b]
  (when (and (< (:granted b) (:deadline a)) (not (released-before? a b)))
    (violation (str shard ": fence " (:fence b) " was granted "
                    (- (:deadline a) (:granted b)) " ms before the lease with fence "
                    (:fence a) " expired")
               (:call a)
               (:call b))))

(defn- ^:check shared-fences
  [shard calls]
  (for [[fence grants] (group-by h/fence (filter h/grant? calls))
        :when          (next (distinct (map (comp :worker :in) grants)))]
    (apply violation (str shard ": fence " fence " belongs to two workers") grants)))

(defn- beliefs
  "The intervals of real time in which the holders relied on their leases."
  [leases]
  (for [lease    leases
        response (:responses lease)]
    {:from (:ended response), :until (relied-until lease response), :call response}))

(defn- sections
  "Work after the end of the belief is at the holder's risk."
  [calls]
  (for [{:keys [f out], :as call} (filter h/ok? calls)
        :when (= :section f)]
    {:from (:entered out), :until (min (:left out) (:believed-until out h/never)), :call call}))

(defn- ^:check interval-overlaps
  "One result for each interval that follows one of another holder: a violation or nil.
  It suffices to compare it with the earlier interval that ends last."
  [shard intervals]
  (let [sorted (sort-by :from (filter #(< (:from %) (:until %)) intervals))
        holder (fn [{:keys [call]}] [(h/fence call) (:worker (:in call))])]
    (for [[a b] (map vector (h/running-maxima :until sorted) (rest sorted))
          :when (not= (holder a) (holder b))]
      (when (< (:from b) (:until a))
        (violation (str shard ": the holder of fence " (h/fence (:call b)) " relied on its lease"
                        " while that of fence " (h/fence (:call a)) " still did")
                   (:call a)
                   (:call b))))))

(defn- ^:check clock-regression
  "Two leases can overlap unseen if the lease clock goes back between two log entries."
  [calls]
  (let [clock   (comp :clock :log)
        entries (->> (filter #(and (h/mutations (:f %)) (clock %)) calls)
                     (sort-by (comp :index :log)))]
    (take 1 (for [[a b] (partition 2 1 entries)
                  :when (< (clock b) (clock a))]
              (violation (str "the lease clock went back by " (- (clock a) (clock b)) " ms")
                         a b)))))

(defn check
  "Beliefs are checked only if `beliefs?`, because they depend on clock rates."
  [beliefs? calls]
  (concat (clock-regression calls)
          (mapcat (fn [[shard calls]]
                    (let [leases (leases calls)]
                      (concat (shared-fences shard calls)
                              (for [[a b] (partition 2 1 leases)]
                                (lease-overlap shard a b))
                              (when beliefs?
                                (interval-overlaps shard
                                                   (concat (beliefs leases) (sections calls)))))))
                  (h/by-shard calls))))
