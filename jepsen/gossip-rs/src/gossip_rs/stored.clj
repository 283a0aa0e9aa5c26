(ns gossip-rs.stored
  "Checks a stored run again, with this build's checkers."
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
  "Omits those of the side load whose input the run did not record."
  [test results]
  (let [workload (workload/build test)]
    (merge (cond-> (:checkers (side-load/add-to workload test))
             (:nodes results) (select-keys (keys results)))
           (:checkers workload))))

(defn- with-defaults
  "The first release stored neither the drift margin, which has never changed, nor the
  longest extension of the load, which only generators use. The test's metadata must
  survive, because Jepsen needs it to store new results."
  [test]
  (-> test
      (update :max-extension-s #(or % 0))
      (update :drift-margin-ppm
              #(or % (:drift-margin-ppm (verify/plan (select-keys test [:nodes])))))))

(defn for-analysis
  [stored]
  (let [test     (with-defaults (dissoc stored :results :result-file))
        checkers (workload-checkers test (:results stored))]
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
