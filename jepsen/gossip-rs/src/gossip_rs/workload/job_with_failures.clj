(ns gossip-rs.workload.job-with-failures
  "Real `gossipctl work` processes share lists with a bad item and a hanging one.

  Operations: start-job, await-job, read-job. Simulated workers claim, checkpoint
  and release beside them.

  Violations: an item is neither processed nor reported as failed, or an exit code
  is wrong (S4). A good item is reported as failed, or a job does not finish (S6).
  The run is unknown unless slow items were split, and the broken worker ran."
  (:require
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [gossip-rs.part.jobs :as jobs]
   [gossip-rs.part.leases :as leases]))

(defn workload
  [opts]
  (part/compose
    (leases/background-part opts)
    (coverage/part [:read-job :ok])
    (jobs/part opts)))
