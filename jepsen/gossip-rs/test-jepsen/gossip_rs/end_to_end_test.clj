(ns gossip-rs.end-to-end-test
  "A whole run of the real generator, client and checkers against one real node on
  this machine. It uses no SSH and injects no faults."
  (:require [clojure.java.io :as io]
            [clojure.test :refer [deftest is]]
            [gossip-rs.checker :as checker]
            [gossip-rs.cli :as cli]
            [gossip-rs.client :as client]
            [gossip-rs.db :as gdb]
            [gossip-rs.verify :as verify]
            [jepsen.control.core :as control]
            [jepsen.core :as jepsen]
            [jepsen.db :as db]
            [jepsen.nemesis :as nemesis]
            [jepsen.net :as net]
            [jepsen.store :as store])
  (:import (java.net InetAddress ServerSocket)
           (java.nio.file Files)
           (java.nio.file.attribute FileAttribute)))

(def ^:private no-remote
  "Jepsen's commands need root and affect the whole host, so none may run here."
  (reify control/Remote
    (connect [this _] this)
    (disconnect! [_])
    (execute! [_ _ action] (throw (ex-info "this test runs no remote commands" action)))))

(def ^:private no-faults
  (reify nemesis/Nemesis
    (setup! [this _] this)
    (invoke! [_ _ op] (assoc op :value {:unmended []}))
    (teardown! [_ _])))

(defn- local-node
  "Runs the node as a child process, and stores it in the atom `process`."
  [process]
  (reify db/DB
    (setup! [_ test node]
      (let [endpoint (client/endpoint test node)
            command  [verify/worker "--id" node "--listen" endpoint "--peers" (str node "=" endpoint)
                      "--data" (str (store/path test "data")) "--log-format" "json"]]
        (gdb/note-death! test nil)
        (reset! process (-> (ProcessBuilder. ^java.util.List command)
                            (.redirectErrorStream true)
                            (.redirectOutput (store/path! test node "gossip-worker.log"))
                            .start))
        (gdb/await-serving! test [node] 60)))
    (teardown! [_ _ _])))

(defn- free-port
  []
  (with-open [socket (ServerSocket. 0 1 (InetAddress/getLoopbackAddress))]
    (.getLocalPort socket)))

(defn- run-locally
  "Runs a workload. Returns the results, the history and the report."
  [workload]
  (let [folder  (.toFile (Files/createTempDirectory "store" (make-array FileAttribute 0)))
        process (atom nil)
        options {:workload workload, :nemesis "none", :nodes ["127.0.0.1"], :bin verify/worker
                 :test-seed 1, :concurrency 4, :rate 60.0, :time-limit 8}
        plan    (verify/plan options)]
    (when (:refused plan)
      (throw (ex-info (:refused plan) {})))
    (try (with-redefs [store/base-dir (str folder)
                       client/port    (free-port)]
           (let [test (-> (cli/gossip-test options plan)
                          (assoc :remote no-remote, :net net/noop, :nemesis no-faults, :db (local-node process))
                          (assoc :logging {:overrides {"jepsen" :warn}})
                          jepsen/run!)]
             {:results (:results test)
              :history (into [] (:history test))
              :report  (with-out-str (checker/show-report!))}))
         (finally
           (some-> ^Process @process .destroyForcibly .waitFor)
           (run! #(io/delete-file % true) (reverse (file-seq folder)))))))

(deftest ^:end-to-end a-correct-node-passes-every-checker
  (let [{:keys [results history report]} (run-locally "full-lifecycle")
        succeeded (set (for [op history, :when (= :ok (:type op))] (:f op)))]
    ; A busy machine may leave a check without work, which is unknown.
    (is (#{true :unknown} (:valid? results)) report)
    (is (nil? (get-in results [:verdict :error])) report)
    (is (= [true true] (map #(get-in results [% :valid?]) [:guarantees :nodes])) report)
    (is (every? succeeded [:create-run :register :claim :checkpoint :complete :complete-run :read-run]) report)))
