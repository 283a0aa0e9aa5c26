(ns gossip-rs.workload.shard-acquisition
  "Workers take any free shard, work a little, and release or complete it.

  Operations: claim, acquire, checkpoint, release, complete, read-shard, watch.

  Violations: a shard is granted while another lease on it is live (S1), or after
  it is done (S3). A claim is refused although a shard is free (L). A watch shows
  a state that never existed, or misses a change."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.part.watch :as watch]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               50 op/checkpoint
               36 op/release
               10 op/read-shard
               3 op/invalid-checkpoint
               1 op/complete)
    (op/one-of worker
               44 op/claim
               11 (op/queued op/claim)
               28 op/acquire
               7 (op/queued op/acquire)
               10 op/read-shard)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op       next-op
                       :contended     6
                       :ops-per-shard 100})
    (coverage/part [:claim :ok]
                   [:release :ok])
    (watch/part opts)))
