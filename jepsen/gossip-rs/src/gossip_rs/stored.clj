(ns gossip-rs.stored
  "Prepares a stored run to be checked again, by the rules of its own release."
  (:require
   [gossip-rs.checker :as checker]
   [gossip-rs.nemesis :as nemesis]
   [gossip-rs.verify :as verify]
   [gossip-rs.workload :as workload]))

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

(defn for-analysis
  [stored]
  (let [test     (cond-> (dissoc stored :results :result-file)
                   (not (:drift-margin-ppm stored))
                   (from-first-release (:results stored)))
        checkers (when (<= first-rules-with-workload-checkers (:rules test 1))
                   (:checkers (workload/build test)))]
    (assoc test :checker (checker/checker checkers (:perf (nemesis/package test))))))
