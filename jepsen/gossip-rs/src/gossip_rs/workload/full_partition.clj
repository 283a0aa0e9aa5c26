(ns gossip-rs.workload.full-partition
  "Workers lease and read on both sides of a partition.

  Operations: acquire, checkpoint, section, renew, release, and many reads, which
  go to each worker's own node.

  Violations: the minority acknowledges a write that is later lost (S8), grants
  a lease that overlaps the majority's (S1), or serves a stale read (L)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               35 op/checkpoint
               12 op/section
               13 op/renew
               15 op/release
               2 op/stall
               15 op/read-shard
               5 op/stale-checkpoint
               3 op/invalid-checkpoint)
    (op/one-of worker
               55 op/acquire
               10 (op/queued op/acquire)
               25 op/read-shard
               10 op/stale-checkpoint)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op   next-op
                       :contended 5})
    (coverage/part [:checkpoint :ok]
                   [:read-shard :ok])))
