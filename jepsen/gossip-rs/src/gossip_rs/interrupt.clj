(ns gossip-rs.interrupt
  "Stores what a run has seen when a signal ends it, and cleans up the nodes."
  (:require
   [clojure.tools.logging :refer [warn]]
   [gossip-rs.checker.nodes :as nodes]
   [gossip-rs.db :as gdb]
   [gossip-rs.remote :as remote]
   [gossip-rs.report :as report]
   [jepsen.control :as c]
   [jepsen.db :as db]
   [jepsen.store :as store]))

(defn- clean-up-nodes!
  "Saves all logs first, because one node's teardown causes errors on the others."
  [{:keys [db os leave-db-running?], :as test}]
  (let [sessions @(:reserved os)
        on-nodes (fn [description f]
                   (c/with-nodes (assoc test :sessions sessions) (keys sessions)
                     (remote/error-of description #(f test c/*host*))))]
    (on-nodes "saving the logs" gdb/download-logs!)
    (when-not leave-db-running?
      (on-nodes "cleaning up" (partial db/teardown! db)))))

(defn- save!
  "The history ends before the cleanup can affect an operation."
  [test]
  (let [{:keys [history-writer stop-monitor! zero-ms]} @(:recording test)
        folder    (store/path test)
        complete? (.isFile (store/path test "history.edn"))
        test      (assoc test :interrupted? true, :zero-ms zero-ms, :crash "a signal ended it")]
    (warn "Interrupted; saving the run and cleaning up. Check it with: analyze --test" (str folder))
    (remote/error-of "ending the history" #(some-> history-writer java.io.Closeable/.close))
    (remote/error-of "describing the run" #(report/describe! test {}))
    (let [cleanup (future (clean-up-nodes! test))]
      (when history-writer
        (stop-monitor!)
        (remote/error-of "writing the history" #(store/write-history! (store/test (str folder)))))
      @cleanup)
    (report/describe! (cond-> test complete? (dissoc :crash))
                      {:violations (:wrong (nodes/check folder (:nodes test)))})))

(defn abort!
  "A shutdown hook. It blocks the commands of the run's threads and of Jepsen's own
  hook, so it has to halt the JVM. The exit code is that of SIGINT."
  [test]
  (try
    (remote/take-over! #(save! (dissoc test :result-file)))
    (finally
      (run! java.lang.ProcessHandle/.destroy
            (.toList (.children (java.lang.ProcessHandle/current))))
      (.halt (Runtime/getRuntime) 130))))
