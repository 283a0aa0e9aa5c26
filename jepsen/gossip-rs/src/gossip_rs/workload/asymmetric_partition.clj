(ns gossip-rs.workload.asymmetric-partition
  "Workers lease and read while some links work in only one direction.

  Operations: acquire, checkpoint, renew, release, and many reads. Workers do not
  queue, so that they keep reading from nodes that are cut off.

  Violations: a node that no longer hears the leader serves a stale read (L).
  Gossip does not reach a node through a third one (G2). A node that others can
  reach is declared dead; that needs --long-faults."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.gossip :as gossip]
   [gossip-rs.part.leases :as leases]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               42 op/checkpoint
               10 op/renew
               17 op/release
               1 op/stall
               25 op/read-shard
               5 op/stale-checkpoint)
    (op/one-of worker
               55 op/acquire
               35 op/read-shard
               10 op/stale-checkpoint)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op   next-op
                       :contended 5})
    (coverage/part [:checkpoint :ok]
                   [:read-shard :ok])
    (gossip/part opts 0.5)))
