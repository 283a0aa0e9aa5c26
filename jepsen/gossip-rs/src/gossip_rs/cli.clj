(ns gossip-rs.cli
  "Executes a command whose options `gossip-rs.options` has validated."
  (:require
   [clojure.java.io :as io]
   [clojure.tools.logging :refer [fatal info]]
   [gossip-rs.certs :as certs]
   [gossip-rs.checker.nodes :as nodes]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.containers :as containers]
   [gossip-rs.core :as core]
   [gossip-rs.db :as db]
   [gossip-rs.error :as error]
   [gossip-rs.interrupt :as interrupt]
   [gossip-rs.lost-connections :as lost-connections]
   [gossip-rs.options :as options]
   [gossip-rs.plan :as plan]
   [gossip-rs.remote :as remote]
   [gossip-rs.report :as report]
   [gossip-rs.reproduction :as reproduction]
   [gossip-rs.runs :as runs]
   [gossip-rs.shrink :as shrink]
   [gossip-rs.stored :as stored]
   [gossip-rs.verdict :as verdict]
   [gossip-rs.verify :as verify]
   [jepsen.core :as jepsen]
   [jepsen.store :as store]
   [jepsen.util :as util]))

(alter-var-root #'store/base-dir
                (constantly (containers/store-folder (System/getenv "GOSSIP_CLUSTER"))))

(defn- print-report
  "Returns the verdict. That of a run that crashed is :crashed, unless it shows a violation."
  [{:keys [crash interrupted? history], :as test} {:keys [valid? report]}]
  (println)
  (if (and crash
           (not (false? valid?))
           (not (or interrupted? (lost-connections/stop-reason history))))
    (do (println (str "Verdict: UNKNOWN. The run crashed: " crash " (see " (store/path test) ")"))
        :crashed)
    (do (println report)
        valid?)))

(defn- check-without-history!
  [test]
  (let [wrong (:wrong (nodes/check (store/path test) (:nodes test)))
        {:keys [verdict report]} (report/write! test {:violations wrong})]
    {:valid? (if (seq wrong) false (:valid? verdict)), :report report}))

(defn- check-stored!
  "Checks whatever a run has recorded. Returns the verdict."
  [test]
  (print-report test (if (seq (:history test))
                       (stored/check! test)
                       (check-without-history! test))))

(defn- report-crash
  [test exception]
  (let [recorded (stored/read-test (str (store/path test)))]
    (check-stored! (assoc (or recorded test)
                          :checker (:checker test)
                          :crash (remote/error-message exception)
                          ;; A history that cannot be read could have shown anything.
                          :retryable? (and (some? recorded)
                                           (remote/connection-error? exception))))))

(defn- prepare!
  "Prints what a run will do, creates its folder as `latest`, and returns its test map."
  [options plan]
  (let [test     (jepsen/prepare-test (core/gossip-test (core/settings options plan)))
        schedule (verify/schedule-text (:schedule plan))]
    (run! println [(reproduction/command test) schedule])
    (spit (store/path! test "schedule.edn") schedule)
    (store/update-symlinks! test)
    (cond-> (assoc-in test [:remote :on-loss] (partial lost-connections/record! test))
      (:tls test) (assoc :certs (certs/create! test)))))

(defn- run-quietly!
  "Omits Jepsen's printouts of the test map and of all results, which take hundreds
  of lines. Both are stored with the run. Jepsen's download of the logs would skip a
  file after a lost connection, and stop on all nodes if one is unreachable."
  [test]
  (with-redefs [jepsen/log-test-start! #(info "Results are in" (str (store/path %)))
                jepsen/log-results     identity
                jepsen/snarf-logs!     db/collect-logs!]
    (util/with-shutdown-hook (interrupt/abort! test)
      (jepsen/run! test))))

(defn- run-plan!
  "Returns the verdict."
  [options plan]
  (let [test (prepare! options plan)]
    (try
      (let [results (:results (run-quietly! test))]
        (when-not (false? (:valid? results))
          (db/discard-data! test))
        (when (:leave-db-running? test)
          (println "The nodes keep running at" (connection/endpoints test (:nodes test))))
        (print-report test results))
      (catch Throwable e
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
  (or (some-> (runs/folder which) stored/read-test stored/for-analysis)
      (error/usage-error! "--test " which ": no such run. Give a folder with a writable"
                          " test.jepsen, or a number: -1 is the last run")))

(defn- analyze!
  [which]
  (let [test   (load-stored which)
        folder (runs/folder which)]
    ;; Jepsen derives a run's folder from its name and time, but it may have been moved.
    (with-redefs [store/path (fn [_ & names]
                               (apply io/file folder (map str (remove nil? (flatten names)))))
                  store/update-symlinks! (constantly nil)]
      (verdict/exit-code (check-stored! (merge test (stored/ending test)))))))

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
      "serve"    (runs/serve! options))
    (catch Throwable e
      (when (error/usage-error? e)
        (throw e))
      (fatal e "the command crashed")
      (verdict/exit-code :crashed))))
