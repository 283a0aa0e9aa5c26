(ns gossip-rs.workload.checkpoint-fence
  "Holders, former holders and retries all try to move cursors.

  Operations: acquire, checkpoint, renew, release, read-shard. Workers also write
  under old leases, send invalid cursors, replay requests and reuse op ids.

  Violations: a write with an old fence succeeds (S2). A replay takes effect again
  or gets another response, or a reused op id is accepted (S5). A cursor moves
  back, leaves its range or is lost (S7)."
  (:require
   [gossip-rs.op :as op]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]))

(defn- next-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               53 op/checkpoint
               8 op/renew
               8 op/release
               2 op/stall
               8 op/stale-checkpoint
               6 op/invalid-checkpoint
               6 op/replay
               3 op/reuse-op-id
               12 op/read-shard)
    (op/one-of worker
               50 op/acquire
               10 (op/queued op/acquire)
               15 op/stale-checkpoint
               8 op/replay
               5 op/reuse-op-id
               12 op/read-shard)))

(defn workload
  [opts]
  (part/compose
    (leases/part opts {:next-op   next-op
                       :contended 5})
    (coverage/part [:checkpoint :ok]
                   [:checkpoint :fence-mismatch]
                   [:checkpoint :op-id-conflict])))
