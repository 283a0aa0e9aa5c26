(ns gossip-rs.checker.elle-test
  (:require
   [clojure.edn :as edn]
   [clojure.java.io :as io]
   [clojure.test :refer [deftest is]]
   [elle.list-append :as list-append]
   [elle.viz :as viz]
   [gossip-rs.checker.elle :as elle]
   [gossip-rs.fixtures :as fixtures]
   [jepsen.history :as jepsen-history]))

(defn- history
  "Two checkpoints, and then a read of each of these lists."
  [& lists]
  (apply fixtures/sequential-history
         {:f :checkpoint, :in {:shard "s", :op-id "a", :ids [1]}}
         {:f :checkpoint, :in {:shard "s", :op-id "b", :ids [1 2]}}
         (for [ids lists]
           {:f :read-shard, :in {:shard "s"}, :out {:ids ids}})))

(deftest a-violation-has-the-calls-of-its-anomaly
  (is (= [[3 5]] (map :at (:violations (elle/check (history [1] [1 2]) nil))))))

(deftest the-stored-transactions-show-the-same-anomaly
  (fixtures/with-folder
    (fn [folder]
      (elle/check (history [1] [1 2]) folder)
      (let [ops (edn/read-string (str "[" (slurp (io/file folder "histories/elle.edn")) "]"))]
        (is (false? (:valid? (list-append/check (jepsen-history/history ops)))))))))

(deftest the-verdict-does-not-depend-on-graphviz
  (fixtures/with-folder
    (fn [folder]
      (with-redefs [viz/plot-analysis! (fn [& _]
                                         (throw (java.io.IOException. "no dot")))]
        (is (false? (:valid? (elle/check (history [1] [1 2]) folder))))))))

(deftest a-search-timeout-is-no-violation
  (with-redefs [list-append/check (constantly {:valid?    :unknown
                                               :anomalies {:cycle-search-timeout [{}]}})]
    (is (= [:unknown []] ((juxt :valid? :violations) (elle/check (history) nil))))))

(deftest a-search-timeout-is-no-violation-beside-a-real-anomaly
  (with-redefs [list-append/check (constantly {:valid?    false
                                               :anomalies {:cycle-search-timeout [{}]
                                                           :G1c                  [{}]}})]
    (is (= ["checkpoint lists show G1c"]
           (map :message (:violations (elle/check (history) nil)))))))
