(ns gossip-rs.workload.process-pause
  "Holders and leaders are paused until their leases expire, and then continue.

  Operations: acquire, claim, checkpoint, section, renew, release, read-shard.
  Workers stall often, and there are enough shards that some expired leases are
  not taken over.

  Violations: a write under an expired lease succeeds (S1), or one with an old
  fence (S2). A former leader grants a lease after it resumes (S1)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               40 op/checkpoint
               18 op/section
               12 op/renew
               12 op/release
               5 op/stall
               10 op/stale-checkpoint
               3 op/invalid-checkpoint)
    (op/one-of worker
               45 op/acquire
               10 (op/queued op/acquire)
               20 op/claim
               15 op/stale-checkpoint
               10 op/read-shard)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op   next-op
                       :contended 5})
    (coverage/part [:checkpoint :ok]
                   [:section :ok])))
