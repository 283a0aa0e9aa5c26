(ns gossip-rs.checker-test
  (:require
   [clojure.test :refer [deftest is]]
   [gossip-rs.checker :as checker]
   [gossip-rs.checker.guarantees :as guarantees]
   [gossip-rs.checker.guarantees.exclusivity :as exclusivity]
   [gossip-rs.checker.plots :as plots]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.history :as h]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [jepsen.checker :refer [check]]
   [jepsen.checker.perf :as perf]))

(defn- check-guarded
  [f]
  (with-redefs [checker/time-limit-ms (constantly 1000)]
    (check (checker/guarded :own (part/checker (fn [_ _] (f)))) {} [] {})))

(deftest a-checker-that-does-not-finish-is-unknown-unless-it-found-a-violation
  (is (= :unknown (:valid? (check-guarded (constantly {:valid true})))))
  (doseq [[reason fail] {#"Timeout"        #(Thread/sleep 60000)
                         #"StackOverflow"  #(throw (StackOverflowError.))
                         #"Divide by zero" #(hash-map :valid? true, :violations (map / [0]))}
          :let [{:keys [valid? error]} (check-guarded fail)]]
    (is (= :unknown valid?))
    (is (re-find reason error))
    (is (= [false [{:id "S1", :message "m", :at []}]]
           ((juxt :valid? :violations) (check-guarded #(do (h/violation "S1" "m") (fail))))))))

(deftest a-crash-in-one-guarantee-leaves-the-others-checked
  (with-redefs [exclusivity/check (fn [& _] (throw (Exception. "bug")))]
    (is (= [false "java.lang.Exception: bug"]
           ((juxt :valid? :error)
            (guarantees/check {} (fixtures/bad-history "S2-stale-fence-accepted")))))))

(deftest no-checker-of-a-workload-is-dropped-or-replaces-another
  (let [failing (part/checker (constantly {:valid? false}))]
    (doseq [k [:stats :elle :nodes]]
      (is (thrown-with-msg? Exception (re-pattern (str "these checkers: " k))
                            (checker/checker {k failing} #{}))))
    (is (thrown-with-msg? Exception #"unknown keys: :checker\."
                          (part/compose {:checker failing})))
    (is (thrown-with-msg? Exception #"these checkers: :coverage"
                          (part/compose (coverage/part) (coverage/part))))))

(deftest the-verdict-does-not-depend-on-gnuplot
  (with-redefs [perf/point-graph! (fn [& _] (throw (IllegalStateException. "no gnuplot")))]
    (is (true? (:valid? (check (:perf (plots/checkers #{}))
                               {}
                               (fixtures/sequential-history {:f :renew})
                               {}))))))
