(ns gossip-rs.stored
  "Checks a stored run again, by the rules of its own release."
  (:require
   [clojure.edn :as edn]
   [clojure.tools.logging :refer [warn]]
   [gossip-rs.lost-connections :as lost-connections]
   [gossip-rs.nemesis :as nemesis]
   [gossip-rs.side-load :as side-load]
   [gossip-rs.verify :as verify]
   [gossip-rs.workload :as workload]
   [jepsen.checker :refer [check]]
   [jepsen.store :as store]))

(def ^:private first-rules-with-workload-checkers 3)

(defn- from-first-release
  "That release stored no drift margin, and had its own coverage checks."
  [test results]
  (assoc test
         :rules 0
         :drift-margin-ppm (:drift-margin-ppm (verify/plan (select-keys test [:nodes])))
         :inherited-doubts
         (or (:inherited-doubts results)
             (vec (for [check [:coverage :final-reads :healing :answers]
                        :when (not (true? (:valid? (get results check))))]
                    (str "the run's original " (name check) " check did not pass"))))))

(defn read-test
  "The run in this folder, or nil."
  [folder]
  (try
    (let [test (store/test folder)]
      (when (:workload test)
        test))
    (catch Exception _
      nil)))

(defn- workload-checkers
  "Omits those of the side load that the run's release did not have."
  [test results]
  (let [workload (workload/build test)]
    (merge (cond-> (:checkers (side-load/add-to workload test))
             (:nodes results) (select-keys (keys results)))
           (:checkers workload))))

(defn for-analysis
  [stored]
  (let [test     (cond-> (dissoc stored :results :result-file)
                   (not (:drift-margin-ppm stored))
                   (from-first-release (:results stored)))
        checkers (when (<= first-rules-with-workload-checkers (:rules test 1))
                   (workload-checkers test (:results stored)))]
    (assoc test :checker (lost-connections/checker checkers (:perf (nemesis/package test))))))

(defn ending
  "Whether and why a run ended early."
  [test]
  (let [file (store/path test "run.edn")]
    (cond
      (.isFile file)
      (select-keys (edn/read-string (slurp file)) [:crash :interrupted? :retryable? :zero-ms])

      (not (.isFile (store/path test "history.edn")))
      {:crash "it did not finish", :retryable? true})))

(defn check!
  "Runs the checkers, and stores and returns their results. A run that ended early
  may have its operations only in test.jepsen."
  [test]
  (when (or (:crash test) (not (.isFile (store/path test "history.edn"))))
    (store/write-history! test))
  (let [results (check (:checker test) test (:history test) {})]
    (try
      (store/with-handle [test test]
        (store/save-2! (assoc test :results results)))
      (catch Exception e
        (warn "the checkers' results were not stored:" (ex-message e))))
    results))
