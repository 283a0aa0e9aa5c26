(ns gossip-rs.workload.gossip-convergence
  "Reads every node's view of the cluster four times a second, under load.

  Operations: publish and read-view. Workers acquire, checkpoint and release, so
  that each node's published log index keeps changing.

  Violations: a published value does not reach a connected node in O(log n)
  rounds, or an older value replaces it (G2). The final views differ (G1)."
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
               55 op/checkpoint
               45 op/release)
    (op/one-of worker
               70 op/acquire
               20 op/claim
               10 op/read-shard)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op   next-op
                       :contended 5})
    (coverage/part [:checkpoint :ok])
    (gossip/part opts 0.25)))
