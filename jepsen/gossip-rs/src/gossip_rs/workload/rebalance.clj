(ns gossip-rs.workload.rebalance
  "Real `gossipctl work` processes share a pool while workers and items come and go.

  Operations: create-pool, change-pool, start-worker, stop-worker, read-owners,
  read-journal. Simulated workers claim, checkpoint and release beside them.

  Violations: two commands work on an item at once (S1). A new owner has no higher
  fence (S2), or gets an old cursor (S7). The shares do not converge, or no planned
  move is a handoff (S6)."
  (:require
   [gossip-rs.part :as part]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.part.pool :as pool]))

(defn workload
  [opts]
  (part/compose
    (leases/background-part opts)
    (pool/part opts)))
