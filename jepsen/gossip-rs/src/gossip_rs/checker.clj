(ns gossip-rs.checker
  "Checks a run. Knossos, Elle, the Clojure S1-S4 checker and the check of the
  nodes run here. `gossip-verify judge` then replays the history and writes the
  reports. The run's verdict is the worst of all of them."
  (:require [clojure.java.io :as io]
            [clojure.tools.logging :refer [warn]]
            [gossip-rs.checker.elle :as elle]
            [gossip-rs.checker.knossos :as knossos]
            [gossip-rs.checker.nodes :as nodes]
            [gossip-rs.findings :as findings]
            [gossip-rs.guarantees :as guarantees]
            [gossip-rs.remote :as remote]
            [gossip-rs.reproduction :as reproduction]
            [gossip-rs.verdict :as verdict]
            [gossip-rs.verify :as verify]
            [jepsen.checker :as checker]
            [jepsen.checker.timeline :as timeline]
            [jepsen.history :as history]
            [jepsen.store :as store]
            [jepsen.util :as util]))

;; Plots

(def ^:private kinds
  "Rows of the plots' legend: with one for each operation nothing is left of the plot."
  (into {} (for [[kind fs] {:leases [:acquire :claim :renew :release :unpark], :writes [:checkpoint :complete :park :split-replace :split-residual]
                            :reads [:read-shard :read-run :read-view :publish :unfinished]
                            :runs [:create-run :register :complete-run :fail-run :cancel-run :delete-run]}
                 f fs]
             [f kind])))

(def ^:private shades
  (for [[start stop colour] [[:start-partition :stop-partition "#E9A0A0"] [:kill :start "#E9C3A0"] [:pause :resume "#A0C8E9"]
                             [:skew :reset-clock "#C5A0E9"] [:shrink :grow "#A0E9DB"] [:start-client-fault :stop-client-fault "#E9E1A0"]
                             [:upgrade :downgrade "#B8E9A0"] [:power-loss :start "#C9C9C9"]]]
    {:name (name start), :start #{start}, :stop #{stop}, :color colour}))

(defn- optional
  "A checker whose findings are worth keeping and no verdict: without gnuplot there are no plots."
  [inner & {:keys [kinds?]}]
  (reify checker/Checker
    (check [_ test history opts]
      (let [drawn (if kinds?
                    (history/history (for [op history, :when (not= :section (:f op))] (update (dissoc (into {} op) :index) :f #(kinds % %))))
                    history)]
        (assoc (dissoc (checker/check-safe inner test drawn opts) :error) :valid? true)))))

;; All of it

(defonce ^{:doc "The last report, until it is shown: Jepsen still has a lot to say when a run is judged."} unshown (atom nil))

(defn show-report! [] (when-let [text (first (reset-vals! unshown nil))] (println (str "\n" text))))

(defn- note
  "The run's settings, for `gossip-verify judge`."
  [test]
  {:workload      (:workload test)
   :nemesis       (:nemesis-name test)
   :nodes         (vec (:nodes test))
   :concurrency   (:workers test (:concurrency test))
   :seed          (:test-seed test)
   :digest        (str (:digest test))
   :command       (reproduction/command test)
   :rules         (:rules test)
   :replayed?     (some? (:schedule-file test))
   :must-overlap? (:must-overlap? test)
   :folder        (str (store/path test))
   :result-file   (some-> (:result-file test) io/file .getAbsolutePath)})

(defn- judge!
  "Has the reports written, and returns the verdict map of `gossip-verify`."
  [test findings]
  (let [{:keys [report verdict]} (verify/judge! (.getCanonicalPath (store/path! test))
                                                (merge (note test) findings))]
    (when (:error verdict)
      (warn "gossip-verify gave no verdict:" (:error verdict)))
    (reset! unshown report)
    verdict))

(defn crashed!
  "Reports a run that ended in an exception. Returns false if its nodes or its
  history show that the service failed, and otherwise :crashed."
  [test exception]
  (let [cause   (remote/in-words exception)
        ; A history that was begun and lost could have shown anything.
        intact? (or (empty? (some-> (:sent test) deref))
                    (.isFile (store/path test "history.edn")))
        result  (judge! test {:crash      cause
                              :retryable? (and intact? (remote/connection-error? exception))
                              :violations (:wrong (checker/check-safe (nodes/->Checker) test nil {}))})]
    (if (false? (:valid? result))
      false
      (do (reset! unshown (str "The run crashed: " cause " (see " (store/path test) ")"))
          :crashed))))

(defn with-timeout
  "A checker that is unknown if `inner` takes longer than `ms`."
  [ms inner]
  (reify checker/Checker
    (check [_ test history opts]
      (util/timeout ms
                    {:valid? :unknown, :cause (str "timed out after " (quot ms 1000) " s")}
                    (checker/check inner test history opts)))))

(defrecord Everything [parts]
  checker/Checker
  (check [_ test history opts]
    (let [results (checker/check (checker/compose parts) test history opts)
          judged  (judge! test (-> (findings/findings results history)
                                   (update :doubts into (:inherited-doubts test))
                                   (assoc :steps   (findings/steps (:schedule test) history)
                                          :zero-ms (some :zero-ms history))))]
      (assoc results
             :valid?           (verdict/worst [(:valid? results) (:valid? judged)])
             :verdict          judged
             :inherited-doubts (:inherited-doubts test)))))

(def ^:private checker-timeout-ms
  (* 10 60 1000))

(defn checker
  []
  (->Everything
    {:guarantees   (with-timeout checker-timeout-ms
                     (reify checker/Checker
                       (check [_ test history _]
                         (guarantees/check test history))))
     :linearizable (with-timeout checker-timeout-ms (knossos/->Checker 20000))
     :elle         (with-timeout checker-timeout-ms (elle/->Checker))
     :nodes        (nodes/->Checker)
     :stats        (optional (checker/stats))
     :exceptions   (optional (checker/unhandled-exceptions))
     :perf         (optional (checker/perf {:nemeses shades}) :kinds? true)
     :clock        (optional (checker/clock-plot))
     :timeline     (optional (timeline/html))}))

(defn for-analysis
  "Prepares a stored test to be checked again, by the rules of the release that
  made it."
  [{:keys [results] :as stored}]
  (let [first-suite? (not (:drift-margin-ppm stored))]
    (cond-> (-> stored
                (dissoc :results :result-file)
                (assoc :checker (checker)))
      ; That suite stored no margin, and checked the coverage of its workloads itself.
      first-suite?
      (assoc :rules            0
             :drift-margin-ppm (:drift-margin-ppm (verify/plan (select-keys stored [:nodes])))
             :inherited-doubts (or (:inherited-doubts results)
                                   (vec (for [part  [:coverage :final-reads :healing :answers]
                                              :when (not (true? (:valid? (get results part))))]
                                          (str "the run's original " (name part) " check did not pass"))))))))
