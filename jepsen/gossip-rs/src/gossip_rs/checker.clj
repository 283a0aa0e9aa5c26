(ns gossip-rs.checker
  "Checks a run. Knossos, Elle, the S1-S4 checker, the check of the nodes and the
  workload's own checkers run here. `gossip-verify` then replays the history and
  writes the report. The worst of all verdicts is the run's."
  (:require
   [gossip-rs.checker.elle :as elle]
   [gossip-rs.checker.findings :as findings]
   [gossip-rs.checker.guarantees :as guarantees]
   [gossip-rs.checker.knossos :as knossos]
   [gossip-rs.checker.nodes :as nodes]
   [gossip-rs.checker.plots :as plots]
   [gossip-rs.part :as part]
   [gossip-rs.report :as report]
   [gossip-rs.verdict :as verdict]
   [gossip-rs.verify :as verify]
   [jepsen.checker :as checker]
   [jepsen.store :as store]
   [jepsen.util :as util]))

(defn guarded
  "A checker that is unknown if `inner` takes longer than `ms`, or has no verdict."
  [ms inner]
  (reify checker/Checker
    (check [_ test history opts]
      (let [result (util/timeout ms
                                 {:valid? :unknown
                                  :cause  (str "timed out after " (quot ms 1000) " s")}
                                 (checker/check inner test history opts))]
        (if (contains? #{true false :unknown} (:valid? result))
          result
          {:valid? :unknown, :cause "its result has no :valid?"})))))

(defn- common-checkers
  "In the order of the report."
  []
  (array-map :linearizable (knossos/checker)
             :elle (elle/checker)
             :guarantees (part/checker guarantees/check)))

(defn- report-input
  [ks {:keys [schedule scan? inherited-doubts]} results history]
  (let [skipped (findings/scan-skipped history)]
    (-> (findings/findings ks results history)
        (update :doubts into inherited-doubts)
        (update :doubts into (findings/custom-doubts schedule history))
        (assoc :steps (findings/steps schedule history)
               :zero-ms (some :zero-ms history)
               :scan? (and scan? (not skipped))
               :scan-skipped skipped))))

(defn checker
  "`checkers` are the workload's, and `styles` are the nemesis's plot styles."
  [checkers styles]
  (let [rows     (concat (keys (common-checkers)) (sort (keys checkers)))
        guard    #(update-vals % (partial guarded 600000))
        composed (checker/compose
                   (part/merge-distinct "checkers"
                                        [(guard (common-checkers))
                                         (guard checkers)
                                         {:nodes (nodes/checker)}
                                         (plots/checkers styles)]))]
    (reify checker/Checker
      (check [_ test history opts]
        (->> (findings/executed-schedule (:schedule test) history)
             verify/schedule-text
             (spit (store/path! test "executed.edn")))
        (let [results (checker/check composed test history opts)
              input   (report-input rows test results history)
              {:keys [verdict report]} (report/write! test input)]
          (assoc results
                 :valid? (verdict/worst [(:valid? results) (:valid? verdict)])
                 :verdict verdict
                 :report report
                 :inherited-doubts (:inherited-doubts test)))))))
