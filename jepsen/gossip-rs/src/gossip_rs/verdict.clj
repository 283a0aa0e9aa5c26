(ns gossip-rs.verdict
  "From the verdicts of runs to the exit code. A verdict is true, false,
  :unknown or :crashed.

  The codes are those of jepsen.cli, whose own commands do not serve here: its
  test-all lets an unknown or crashed run hide a violation, and its analyze
  always exits with 0. This namespace needs no Jepsen, so it is tested
  everywhere.")

(def ^:private codes
  {true     0
   false    1
   :unknown 2
   :crashed 255})

(defn- normalize
  "Anything that is not a verdict, such as nil, counts as a crash."
  [verdict]
  (if (contains? codes verdict)
    verdict
    :crashed))

(defn exit-code
  [verdict]
  (codes (normalize verdict)))

(defn worst
  "The verdict of several runs or checkers. A violation outranks everything
  else. Without any verdict nothing was shown."
  [verdicts]
  (let [present (set (map normalize verdicts))]
    (cond (contains? present false)    false
          (contains? present :crashed) :crashed
          (= #{true} present)          true
          :else                        :unknown)))

(defn until-failure
  "Calls `run!` on each plan until one does not pass, and returns the verdict
  of those that ran."
  [run! plans]
  (worst (reduce (fn [verdicts plan]
                   (let [verdict  (run! plan)
                         verdicts (conj verdicts verdict)]
                     (if (true? verdict)
                       verdicts
                       (reduced verdicts))))
                 []
                 plans)))
