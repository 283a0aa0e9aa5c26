(ns gossip-rs.verdict
  "Verdicts and exit codes. A verdict is true, false, :unknown or :crashed.

  The codes are those of jepsen.cli. Its commands are not used, because its
  test-all lets an unknown run hide a violation, and its analyze exits with 0."
  (:require
   [clojure.set :as set]
   [clojure.string :as str]))

(def ^:private exit-codes
  {true 0, false 1, :unknown 2, :crashed 255})

(def ^:private labels
  "A run that crashed has shown nothing, so only its exit code sets it apart."
  {true "PASS", false "FAIL", :unknown "UNKNOWN", :crashed "UNKNOWN"})

(defn- normalize
  "Anything that is not a verdict, such as nil, counts as a crash."
  [verdict]
  (if (contains? exit-codes verdict)
    verdict
    :crashed))

(defn label
  [verdict]
  (labels (normalize verdict)))

(defn exit-code
  [verdict]
  (exit-codes (normalize verdict)))

(defn worst
  "The verdict of several runs or checkers. A violation outranks everything else.
  Without any verdict, nothing was shown."
  [verdicts]
  (let [present (set (map normalize verdicts))]
    (cond
      (contains? present false)    false
      (contains? present :crashed) :crashed
      (= #{true} present)          true
      :else                        :unknown)))

(defn worst-exit-code
  "The exit code of several commands. Bad arguments count as a crash."
  [codes]
  (exit-code (worst (map (set/map-invert exit-codes) codes))))

(defn- run-line
  [[{:keys [workload nemesis seed]} verdict]]
  (str (format "%-8s %s under %s, seed %s" (label verdict) workload nemesis seed)
       (when (= :crashed (normalize verdict))
         ": the run crashed")))

(defn summary
  "Lists runs, which are given as [plan verdict], and counts their verdicts."
  [runs]
  (let [counts (frequencies (map (comp label second) runs))
        totals (format "%d runs: %d PASS, %d FAIL, %d UNKNOWN"
                       (count runs) (counts "PASS" 0) (counts "FAIL" 0) (counts "UNKNOWN" 0))]
    (str/join "\n" (conj (mapv run-line runs) totals))))
