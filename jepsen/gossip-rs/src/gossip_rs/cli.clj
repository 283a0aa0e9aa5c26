(ns gossip-rs.cli
  "Executes a command whose options `gossip-rs.options` has validated."
  (:require
   [clojure.tools.logging :refer [fatal info]]
   [gossip-rs.certs :as certs]
   [gossip-rs.checker.nodes :as nodes]
   [gossip-rs.containers :as containers]
   [gossip-rs.core :as core]
   [gossip-rs.db :as db]
   [gossip-rs.error :as error]
   [gossip-rs.options :as options]
   [gossip-rs.plan :as plan]
   [gossip-rs.remote :as remote]
   [gossip-rs.report :as report]
   [gossip-rs.reproduction :as reproduction]
   [gossip-rs.shrink :as shrink]
   [gossip-rs.stored :as stored]
   [gossip-rs.verdict :as verdict]
   [gossip-rs.verify :as verify]
   [jepsen.cli :as cli]
   [jepsen.core :as jepsen]
   [jepsen.store :as store]))

(alter-var-root #'store/base-dir
                (constantly (containers/store-folder (System/getenv "GOSSIP_CLUSTER"))))

(defn- print-report
  "Returns the verdict."
  [{:keys [valid? report]}]
  (println)
  (println report)
  valid?)

(defn- report-crash
  "Reports a run that ended in an exception. The verdict is false if its nodes or
  its history show that the service failed, and otherwise :crashed."
  [test exception]
  (let [cause   (remote/error-message exception)
        ;; Once the load has begun, a lost history could have shown anything.
        intact? (or (not (.isFile (store/path test "starvation.json")))
                    (.isFile (store/path test "history.edn")))
        wrong   (:wrong (nodes/check (store/path test) (:nodes test)))
        {:keys [verdict report]}
        (report/write! test
                       {:crash      cause
                        :retryable? (and intact? (remote/connection-error? exception))
                        :violations wrong})]
    (print-report
      (if (false? (:valid? verdict))
        {:valid? false, :report report}
        {:valid? :crashed
         :report (str "The run crashed: " cause " (see " (store/path test) ")")}))))

(defn- prepare!
  "Prints what a run will do, creates its folder, and returns its test map."
  [options plan]
  (let [test     (jepsen/prepare-test (core/gossip-test (core/settings options plan)))
        schedule (verify/schedule-text (:schedule plan))]
    (println (reproduction/command test))
    (println schedule)
    (spit (store/path! test "schedule.edn") schedule)
    (cond-> test
      (:tls test) (assoc :certs (certs/create! test (store/path! test "certs"))))))

(defn- run-quietly!
  "Omits Jepsen's printouts of the test map and of all results, which take hundreds
  of lines. Both are stored with the run."
  [test]
  (with-redefs [jepsen/log-test-start! #(info "Results are in" (str (store/path %)))
                jepsen/log-results     identity]
    (jepsen/run! test)))

(defn- run-plan!
  "Returns the verdict."
  [options plan]
  (let [test (prepare! options plan)]
    (try
      (let [results (:results (run-quietly! test))]
        (when-not (false? (:valid? results))
          (db/discard-data! test))
        (print-report results))
      (catch Exception e
        (if (error/usage-error? e)
          (throw e)
          (report-crash test e))))))

(defn- run-plans!
  "Runs each plan :repeat times, and returns [plan verdict] for each run. The
  result file describes the first run that did not pass, or else the last."
  [options stop-at-failure?]
  (let [passed?   (partial every? (comp true? second))
        run-again (fn [runs plan]
                    (let [options (cond-> options
                                    (not (passed? runs)) (dissoc :result-file))]
                      (conj runs [plan (run-plan! options plan)])))]
    (reduce (fn [runs plan]
              (let [runs (reduce run-again runs (repeat (:repeat options 1) plan))]
                (cond-> runs
                  (and stop-at-failure? (not (passed? runs))) reduced)))
            []
            (:plans options))))

(defn- test!
  [options stop-at-failure?]
  (let [runs (run-plans! options stop-at-failure?)]
    (when (next runs)
      (println (verdict/summary runs)))
    (verdict/exit-code (verdict/worst (map second runs)))))

(defn- load-stored
  [which]
  (let [stored (try
                 (store/test which)
                 (catch Exception _ nil))]
    (if (:workload stored)
      (stored/for-analysis stored)
      (error/usage-error! "--test " which ": no such run is stored here. Give its"
                           " folder under store, or a number: -1 is the last run"))))

(defn- analyze!
  [which]
  (let [test (load-stored which)]
    (verdict/exit-code
      (if (.isFile (store/path test "history.edn"))
        (store/with-handle [test test]
          (print-report (:results (jepsen/analyze! test))))
        (report-crash test (ex-info "it stored no history" {}))))))

(defn- shrink-options
  "Without a seed, the run is a stored one, and the command line changes its options."
  [{:keys [test test-seed argv]}]
  (let [stored (when-not test-seed
                 (reproduction/arguments (load-stored test)))]
    (-> (options/parse "shrink" (concat stored (rest argv)))
        (assoc :test-count 1, :quiet? true))))

(defn- run-candidate!
  "Prints one line instead of the schedule and the report."
  [options plan]
  (let [valid? (binding [*out* (java.io.Writer/nullWriter)]
                 (run-plan! options plan))]
    (println (format "%-8s --time-limit %d --concurrency %d --faults %s"
                     (verdict/label valid?)
                     (:time-limit options)
                     (:concurrency options)
                     (or (:faults options) "(all)")))))

(defn- serve!
  [options]
  (let [run (get-in (cli/serve-cmd) ["serve" :run])]
    (run {:options (assoc options :ip (:host options))})))

(defn execute!
  "Returns the exit code, or throws a usage error."
  [command options]
  (try
    (case command
      "test"     (test! options true)
      "test-all" (test! options false)
      "shrink"   (shrink/shrink! run-candidate!
                                 (plan/prepare "test" (shrink-options options)))
      "analyze"  (analyze! (:test options))
      "serve"    (serve! options))
    (catch Throwable e
      (when (error/usage-error? e)
        (throw e))
      (fatal e "the command crashed")
      (verdict/exit-code :crashed))))
