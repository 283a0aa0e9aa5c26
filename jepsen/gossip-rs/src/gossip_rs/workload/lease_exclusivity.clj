(ns gossip-rs.workload.lease-exclusivity
  "Many workers compete for few shards, and enter sections that only the lease
  protects.

  Operations: acquire, section, checkpoint, renew, release, read-shard. Workers
  also stall until their lease expires, write under old leases, and replay
  requests.

  Violations: two leases overlap on the lease clock, or two workers believe that
  they hold a shard at once (S1). A write with an old fence succeeds (S2)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               25 op/section
               30 op/checkpoint
               12 op/renew
               16 op/release
               2 op/stall
               6 op/stale-checkpoint
               4 op/replay
               2 op/reuse-op-id
               3 op/invalid-checkpoint)
    (op/one-of worker
               55 op/acquire
               15 (op/queued op/acquire)
               10 op/stale-checkpoint
               8 op/replay
               4 op/reuse-op-id
               8 op/read-shard)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op   next-op
                       :contended 4})
    (coverage/part [:acquire :lease-held]
                   [:section :ok])))
