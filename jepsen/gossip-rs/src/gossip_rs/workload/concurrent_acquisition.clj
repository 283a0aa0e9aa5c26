(ns gossip-rs.workload.concurrent-acquisition
  "All workers request the same shard at the same moment.

  Operations: acquire, with and without queueing; section, checkpoint, renew,
  release, read-shard.

  Violations: two requests win at once, or a queued request is granted without
  a check of the current lease (S1, S2). A request is refused although the shard
  is free (L)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               35 op/section
               40 op/release
               15 op/checkpoint
               10 op/renew)
    (op/one-of worker
               53 op/acquire
               35 (op/queued op/acquire)
               8 op/read-shard
               4 op/stale-checkpoint)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op   next-op
                       :contended 1})
    (coverage/part [:acquire :ok]
                   [:acquire :lease-held])))
