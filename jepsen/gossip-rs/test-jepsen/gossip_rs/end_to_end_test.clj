(ns gossip-rs.end-to-end-test
  "Whole runs of the real generator, client and checkers against one real node on
  this machine. They use no SSH, so they have no faults and no scan."
  (:require
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.core :as core]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.guide :as guide]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.options :as options]
   [gossip-rs.part :as part]
   [gossip-rs.part.scan :as scan]
   [gossip-rs.plan :as plan]
   [gossip-rs.stored :as stored]
   [jepsen.checker :as checker]
   [jepsen.control.core :as control]
   [jepsen.core :as jepsen]
   [jepsen.db :as db]
   [jepsen.history :as history]
   [jepsen.independent :as independent]
   [jepsen.nemesis :as nemesis]
   [jepsen.os :as os]
   [jepsen.store :as store])
  (:import
   (java.net InetAddress ServerSocket)))

(def ^:private no-remote
  "Jepsen's commands need root and affect the whole machine, so none may run."
  (reify control/Remote
    (connect [this _] this)
    (disconnect! [_])
    (execute! [_ _ action]
      (throw (ex-info "this test runs no remote commands" action)))))

(def ^:private no-faults
  (reify nemesis/Nemesis
    (setup! [this _] this)
    (invoke! [_ _ op] (assoc op :value {:unmended []}))
    (teardown! [_ _])))

;; Runs the node as a child process, which it keeps in an atom.
(defrecord LocalDB [process states]
  db/DB
  (setup! [_ test node]
    (let [endpoint (connection/endpoint test node)
          command  [(:bin test) "--id" node "--listen" endpoint
                    "--peers" (str node "=" endpoint)
                    "--data" (str (store/path test "data"))]]
      (spit (store/path! test "deaths.edn") "")
      (reset! process (-> (ProcessBuilder. ^java.util.List command)
                          (.redirectErrorStream true)
                          (.redirectOutput (store/path! test node "gossip-worker.log"))
                          .start))
      (cluster/init! test node 60)
      (cluster/await-serving! test [node] 60)))

  (teardown! [_ _ _]
    (some-> ^Process @process .destroyForcibly .waitFor)))

(defn- free-port
  []
  (with-open [socket (ServerSocket. 0 1 (InetAddress/getLoopbackAddress))]
    (.getLocalPort socket)))

(defn- run-locally
  "Runs a workload, and calls `f` with the finished test."
  [workload f]
  (fixtures/with-folder
    (fn [folder]
      (with-redefs [store/base-dir       (str folder)
                    connection/port      (free-port)
                    hosts/await-ssh (constantly nil)
                    scan/part            (constantly nil)]
        (let [options (->> ["--workload" workload "--nemesis" "none" "--nodes" "127.0.0.1"
                            "--seed" "1" "--concurrency" "4" "--time-limit" "6"]
                           (options/parse "test")
                           (plan/prepare "test"))]
          (-> (core/gossip-test (core/settings options (first (:plans options))))
              (assoc :remote no-remote
                     :os os/noop
                     :nemesis no-faults
                     :db (->LocalDB (atom nil) (atom {}))
                     :logging {:overrides {"jepsen" :warn}})
              jepsen/run!
              f))))))

(defn- verdicts
  [results checkers]
  (map #(get-in results [% :valid?]) checkers))

(defn- lose-checkpoints
  "Removes the last checkpoint from every record of a final read."
  [op]
  (cond-> op
    (= [:ok :read-run] [(:type op) (:f op)])
    (update-in [:value :shards]
               (partial mapv #(assoc % :cursor nil, :ids (vec (butlast (:ids %))))))))

(deftest a-correct-node-passes-and-a-lost-write-fails
  (run-locally
    "full-lifecycle"
    (fn [{:keys [history], {:keys [report], :as results} :results, :as test}]
      ;; The restore needs SSH, so the run as a whole is unknown.
      (is (= :unknown (:valid? results)) report)
      (is (nil? (get-in results [:verdict :error])) report)
      (is (every? true? (verdicts results [:linearizable :elle :guarantees :watches :nodes]))
          report)
      (is (every? (set (map :f (history/oks history)))
                  [:create-run :register :claim :checkpoint :complete :complete-run
                   :read-run :set-run-limit :backup])
          report)
      (is (re-find #"Also passed:[^:]*\(A3\)" report) report)
      (is (= #{:shard :change :timeout}
             (set (for [{:keys [f value]} (history/oks history)
                        :when (and (= :wait f) (:happened? value))]
                    (:for value)))))
      (testing "the stored run can be checked again"
        (let [test    (stored/for-analysis (store/test (str (store/path test))))
              results (checker/check (:checker test)
                                     test
                                     (history/history (map lose-checkpoints history))
                                     {})]
          (is (= [false false true] (verdicts results [:linearizable :elle :watches])))
          (is (false? (:valid? results)))))
      (testing "its new results replace the stored ones"
        (let [folder (str (store/path test))]
          (stored/check! (assoc (stored/for-analysis (store/test folder))
                                :checker (part/checker (constantly {:valid? false}))))
          (is (false? (:valid? (:results (store/test folder))))))))))

(deftest the-readmes-composed-workload-runs
  (guide/with-example "gossip-rs.workload.parking"
    #(run-locally "parking"
                  (fn [{{:keys [valid? report]} :results}]
                    (is (true? valid?) report)
                    (is (re-find #"unpark +PASS" report) report)))))

(defn- with-edited-reads
  "The verdicts of the run and of run-limit's checker, after an edit of each read's completion."
  [{:keys [checker history], :as test} edit]
  (let [edited  (map #(cond-> % (= [:ok :run-limit/read] [(:type %) (:f %)]) edit) history)
        results (checker/check checker test (history/history edited) {})]
    [(:valid? results) (:valid? (:run-limit results))]))

(deftest the-readmes-workload-with-its-own-client-runs-and-can-fail
  (guide/with-example "gossip-rs.workload.run-limit"
    #(run-locally "run-limit"
                  (fn [{{:keys [valid? report]} :results, :as test}]
                    (is (true? valid?) report)
                    (is (re-find #"run-limit +PASS" report) report)
                    (is (= [false false]
                           (with-edited-reads test
                             (fn [op] (update op :value (fn [[run]] (independent/tuple run 9)))))))
                    (is (= [:unknown :unknown]
                           (with-edited-reads test (fn [op] (assoc op :type :fail)))))))))
