(ns gossip-rs.workload.split-correctness
  "Workers split shards while others read, acquire and complete them.

  Operations: acquire, claim, split-replace, split-residual, checkpoint, complete,
  release, read-shard.

  Violations: the unsplit shards have a gap or an overlap (S4). A split shard is
  granted again (S3). A cursor moves into the range that was split off (S7)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               25 op/checkpoint
               8 op/split-replace
               10 op/split-residual
               24 op/complete
               17 op/release
               10 op/read-shard
               6 op/invalid-checkpoint)
    (op/one-of worker
               40 op/acquire
               5 (op/queued op/acquire)
               35 op/claim
               10 op/read-shard
               6 op/replay
               4 op/stale-checkpoint)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op       next-op
                       :contended     4
                       :ops-per-shard 100})
    (coverage/part [:split-replace :ok]
                   [:split-residual :ok])))
