(ns gossip-rs.checker
  "Checks a run. Knossos, Elle, the S1-S4 checker, the check of the nodes and the
  workload's own checkers run here. `gossip-verify` then replays the history and
  writes the report. The worst of all verdicts is the run's.

  In a checker, a function that makes a separate check has the tag ^:check. One that
  exempts or tolerates something has ^:excuse. Each needs a row in `gossip-rs.table-test`."
  (:require
   [clojure.tools.logging :refer [info]]
   [gossip-rs.checker.elle :as elle]
   [gossip-rs.checker.findings :as findings]
   [gossip-rs.checker.guarantees :as guarantees]
   [gossip-rs.checker.knossos :as knossos]
   [gossip-rs.checker.nodes :as nodes]
   [gossip-rs.checker.plots :as plots]
   [gossip-rs.history :as h]
   [gossip-rs.part :as part]
   [gossip-rs.report :as report]
   [gossip-rs.verdict :as verdict]
   [gossip-rs.verify :as verify]
   [jepsen.checker :as checker]
   [jepsen.store :as store])
  (:import
   (java.util.concurrent TimeoutException)))

(def ^:private progress-ms 10000)

(defn time-limit-ms
  "Ends a checker that hangs. It grows with the history, as the checkers' work does."
  [history]
  (+ 600000 (* 5 (count history))))

(defn- await-result
  [title limit-ms task]
  (try
    (loop [waited-ms progress-ms]
      (let [result (deref task (min progress-ms limit-ms) ::running)]
        (cond
          (not= ::running result) result
          (<= limit-ms waited-ms) (throw (TimeoutException. (str "after " limit-ms " ms")))
          :else (do (info title "is still running after" (quot waited-ms 1000) "s")
                    (recur (+ waited-ms progress-ms))))))
    (finally
      (future-cancel task))))

(defn guarded
  "A checker that always has a verdict, also if `inner` throws, hangs or has none."
  [k inner]
  (reify checker/Checker
    (check [_ test history opts]
      (let [start  #(future (h/attempt (partial checker/check inner test history opts)))
            result (h/attempt #(await-result (findings/title k) (time-limit-ms history) (start)))]
        (if (contains? #{true false :unknown} (:valid? result))
          result
          {:valid?     (h/verdict (:violations result) false)
           :cause      "its result has no :valid?"
           :violations (:violations result)})))))

(defn- common-checkers
  "In the order of the report."
  []
  (array-map :linearizable (knossos/checker)
             :elle (elle/checker)
             :guarantees (part/checker guarantees/check)))

(defn deciding
  "The checkers whose verdicts count, given the workload's."
  [checkers]
  (part/merge-distinct "checkers" [(common-checkers) checkers {:nodes (nodes/checker)}]))

(defn- report-input
  [ks {:keys [schedule scan? zero-ms]} results history]
  (let [skipped (findings/scan-skipped history)]
    (-> (findings/findings ks results history)
        (update :doubts into (findings/custom-doubts schedule history))
        (assoc :steps (findings/steps schedule history)
               :missing-evidence (:missing-logs (:nodes results))
               :zero-ms (or zero-ms (some :zero-ms history))
               :scan? (and scan? (not skipped))
               :scan-skipped skipped))))

(defn checker
  "`checkers` are the workload's, and `styles` are the nemesis's plot styles."
  [checkers styles]
  (let [rows     (concat (keys (common-checkers)) (sort (keys checkers)))
        judges   (deciding checkers)
        all      (part/merge-distinct "checkers" [judges (plots/checkers styles)])
        composed (checker/compose (into {} (for [[k inner] all]
                                             [k (guarded k inner)])))]
    (reify checker/Checker
      (check [_ test history opts]
        (->> (findings/executed-schedule (:schedule test) history)
             verify/schedule-text
             (spit (store/path! test "executed.edn")))
        (let [results (checker/check composed test history opts)
              input   (report-input rows test results history)
              {:keys [verdict report]} (report/write! test input)]
          (assoc results
                 :valid? (verdict/worst (map :valid? (cons verdict (map results (keys judges)))))
                 :verdict verdict
                 :report report))))))
