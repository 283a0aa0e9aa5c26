(ns gossip-rs.checker-test
  (:require
   [clojure.java.io :as io]
   [clojure.test :refer [deftest is]]
   [gossip-rs.checker :as checker]
   [gossip-rs.checker.nodes :as nodes]
   [gossip-rs.checker.plots :as plots]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.part :as part]
   [gossip-rs.part.coverage :as coverage]
   [jepsen.checker :refer [check]]
   [jepsen.checker.perf :as perf]))

(deftest a-checker-that-times-out-or-has-no-verdict-is-unknown
  (let [verdict #(:valid? (check (checker/guarded %1 (part/checker %2)) {} [] {}))]
    (is (= :unknown (verdict 50 (fn [_ _] (Thread/sleep 60000)))))
    (is (= :unknown (verdict 60000 (constantly {:valid true}))))
    (is (false? (verdict 60000 (constantly {:valid? false}))))))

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

(deftest a-missing-outcome-is-unknown
  (let [checker (:coverage (:checkers (coverage/part [:renew :ok] [:renew :lease-expired])))
        verdict #(:valid? (check checker {} (apply fixtures/sequential-history %&) {}))]
    (is (true? (verdict {:f :renew} {:f :renew, :error [:lease-expired ""]})))
    (is (= :unknown (verdict {:f :renew} {:f :renew, :error [:transport ""]})))))

(deftest deaths-and-bad-log-lines-fail-the-run
  (fixtures/with-folder
    (fn [folder]
      (let [write!  (fn [path text]
                      (doto (io/file folder path) io/make-parents (spit text)))
            verdict #(:valid? (nodes/check folder ["n1"]))]
        (write! "deaths.edn" "")
        (is (= :unknown (verdict)) "without a log")
        (write! "n1/gossip-worker.log" "started")
        (is (true? (verdict)))
        (write! "n1/gossipctl.log" "thread 'main' panicked at")
        (is (false? (verdict)))
        (write! "n1/gossipctl.log" "")
        (write! "deaths.edn" (prn-str {:node "n1", :last-line "bye"}))
        (is (= ["n1 exited unexpectedly: bye"] (:wrong (nodes/check folder ["n1"]))))))))
