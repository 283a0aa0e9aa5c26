(ns gossip-rs.workload.full-lifecycle
  "Uses every operation, also on runs that are limited, cancelled and deleted.

  Operations: all of `gossip-rs.op`; create, limit, cancel, fail and delete runs;
  watch, backup, and finally a restore.

  Violations: those of every other workload. Also, a shard or a run changes after
  it has ended, or a run ends or is deleted too early (S3). A lease outlives its
  run (S2). A run exceeds its limit (L)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.backup :as backup]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.part.side-runs :as side-runs]
   [gossip-rs.part.watch :as watch]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               35 op/checkpoint
               8 op/section
               10 op/renew
               12 op/release
               9 op/complete
               5 op/park
               4 op/split-replace
               4 op/split-residual
               1 op/stall
               4 op/stale-checkpoint
               3 op/invalid-checkpoint
               4 op/replay
               2 op/reuse-op-id)
    (op/one-of worker
               32 op/acquire
               8 (op/queued op/acquire)
               20 op/claim
               5 (op/queued op/claim)
               10 op/unpark
               3 op/skip
               8 op/read-shard
               7 op/stale-checkpoint
               7 op/replay
               3 op/reuse-op-id)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op       next-op
                       :contended     6
                       :ops-per-shard 100})
    (coverage/part [:complete :ok]
                   [:park :ok]
                   [:complete-run :run-unfinished])
    (side-runs/part opts)
    (watch/part opts)
    (backup/part opts)))
