(ns gossip-rs.workload.crash-recovery
  "A steady stream of writes, which must survive every crash.

  Operations: claim, acquire, checkpoint, renew, release, park, unpark, splits,
  complete, read-shard, watch, backup, and finally a restore.

  Violations: an acknowledged write is missing later, also from a backup or the
  restored cluster (S8). A fence is issued twice (S2). A node does not start again
  (S6)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.backup :as backup]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.part.watch :as watch]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               55 op/checkpoint
               10 op/complete
               15 op/release
               6 op/park
               3 op/split-replace
               4 op/split-residual
               4 op/renew
               3 op/invalid-checkpoint)
    (op/one-of worker
               35 op/claim
               5 (op/queued op/claim)
               35 op/acquire
               15 op/unpark
               10 op/read-shard)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op       next-op
                       :contended     8
                       :ops-per-shard 100})
    (coverage/part [:checkpoint :ok]
                   [:complete :ok])
    (watch/part opts)
    (backup/part opts)))
