(ns gossip-rs.shrink-test
  "The real shrinker, with runs whose verdict follows from their plan."
  (:require
   [clojure.test :refer [deftest is]]
   [gossip-rs.shrink :as shrink]))

(def ^:private options
  {:workload    "lease-exclusivity"
   :nemesis     "combined"
   :nodes       ["a" "b" "c"]
   :time-limit  60
   :concurrency 10
   :test-seed   1
   :budget      900})

(defn- result
  [verdict]
  (format "{\"verdict\": \"%s\", \"violated\": [%s], \"workload\": \"\", \"nemesis\": \"\",
            \"nodes\": 3, \"seed\": 1, \"reproduction\": \"the line\", \"checks\": {},
            \"reasons\": [], \"retryable\": false}"
          verdict
          (if (= "FAIL" verdict) "\"S1\"" "")))

(defn- shrink
  "Returns the exit code and the output. `verdict` gets a schedule's operations."
  [options verdict]
  (let [code   (atom nil)
        run!   (fn [{:keys [result-file]} {:keys [schedule]}]
                 (some->> (verdict (set (map :f schedule)))
                          result
                          (spit result-file)))
        output (with-out-str (reset! code (shrink/shrink! run! options)))]
    [@code output]))

(deftest only-the-faults-that-the-failure-needs-remain
  (let [[code output] (shrink options #(if (every? % [:kill :start-partition]) "FAIL" "PASS"))]
    (is (= 1 code))
    (is (re-find #"smallest failing run \(faults: 2, .* failed 3 of 3 times:\n  the line" output)
        output)))

(deftest the-search-ends-with-its-budget
  (let [[code output] (shrink (assoc options :budget 0) (constantly "FAIL"))]
    (is (= 1 code))
    (is (re-find #"seconds: 60, workers: 10\) failed 1 of 1 times" output) output)))

(deftest only-a-run-that-passes-gives-exit-code-0
  (is (= [0 2 2]
         (for [verdict ["PASS" "UNKNOWN" nil]]
           (first (shrink options (constantly verdict)))))))
