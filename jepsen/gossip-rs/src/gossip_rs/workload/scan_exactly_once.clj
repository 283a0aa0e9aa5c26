(ns gossip-rs.workload.scan-exactly-once
  "Real scanners on all nodes share scans, while they are killed and paused.

  Operations: plant, stop-scanners, kill-scanner, read-report. Simulated workers
  claim, checkpoint and release beside them.

  Violations: a report lacks a file or a secret, or has one twice (S9). A scan
  does not finish (S6). The run is unknown unless some scanner stored a page after
  losing its lease, which the report must ignore. If none has done so when the
  faults end, one more scan runs."
  (:require
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.part.scan :as scan]))

(defn workload
  [opts]
  (part/compose
    (leases/background-part opts)
    (coverage/part [:read-report :ok])
    (scan/part opts :intensive? true)))
