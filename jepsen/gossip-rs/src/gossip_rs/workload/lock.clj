(ns gossip-rs.workload.lock
  "Real `gossipctl lock` processes rewrite a shared set, and some are paused.

  Operations: update-set, read-set. Simulated workers claim, checkpoint and release
  beside them.

  Violations: another holder gets the lock unnoticed (S1). An update is lost, or a
  fence does not rise (S2). The lock stays unavailable (S6). The run is unknown
  unless the storage rejected a paused holder."
  (:require
   [gossip-rs.part :as part]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.part.lock :as lock]))

(defn workload
  [opts]
  (part/compose
    (leases/background-part opts)
    (lock/part opts)))
