(ns gossip-rs.findings-test
  (:require [clojure.test :refer [deftest is testing]]
            [gossip-rs.findings :as findings]))

(defn- found
  [results & history]
  (findings/findings results history))

(defn- ids
  [results & history]
  (map :id (:found (apply found results history))))

(def ^:private violation
  {:message "a", :at [1]})

(deftest every-violation-is-passed-on
  (is (= [] (ids {:guarantees {:valid? true, :S1 {:valid? true, :violations []}}})))
  (is (= ["S2"] (ids {:guarantees {:valid? false, :S2 {:valid? false, :violations [violation]}}})))
  (is (= ["L"] (ids {:linearizable {:anomalies {"s" violation}}})))
  (is (= ["L" "L"] (ids {:elle {:valid? false, :foreign [violation], :anomaly-types [:G1c], :at [3]}})))
  (is (= ["S6"] (ids {} {:f :heal, :error [:not-serving "n1 did not serve"], :index 7})))
  (is (= ["n1 died"] (:violations (found {:nodes {:wrong ["n1 died"]}})))))

(deftest harness-problems-are-doubts
  (is (= ["healing: n1 is out of reach"]
         (:doubts (found {} {:f :heal, :error [:heal-failed "n1 is out of reach"]}))))
  (is (= ["no log of n1" "1 operations ended in java.lang.Exception"]
         (:doubts (found {:nodes {:unseen ["no log of n1"]}}
                         {:process 3, :type :info, :exception {:via [{:type 'java.lang.Exception}]}}))))
  (is (= ["the nodes' logs were not checked: it failed: stack"]
         (:doubts (found {:nodes {:valid? :unknown, :error "stack"}})))))

(deftest each-checker-has-its-own-verdict
  (let [rows #(map (juxt :name :valid? :detail) (:checkers (found %)))]
    (is (= [["Knossos" :unknown "2 shards, at most 9 operations each; timed out on s"]
            ["Elle" :unknown "it failed: stack"]
            ["Clojure S1-S4" false "S1 3 checks"]]
           (rows {:linearizable {:valid? :unknown, :checked 2, :longest 9, :unknown ["s"]}
                  :elle         {:valid? :unknown, :error "stack\n  at a frame"}
                  :guarantees   {:valid? false, :S1 {:checks 3}}})))
    (testing "a checker that did not run does not pass"
      (is (= [:unknown :unknown :unknown] (map second (rows {})))))))

(deftest a-search-timeout-of-elle-is-no-violation
  (let [result (found {:elle {:valid? :unknown, :anomaly-types [:cycle-search-timeout]}})]
    (is (empty? (:found result)))
    (is (= :unknown (:valid? (second (:checkers result)))))))

(deftest only-completed-steps-of-the-schedule-count
  (let [step (fn [f value & [error]]
               [{:process :nemesis, :f f, :value value}
                {:process 0, :f :acquire}
                {:process :nemesis, :f f, :value [], :error error}])]
    (is (= {:planned 4, :executed 2, :ineffective 1}
           (findings/steps (range 4)
                           (concat (step :damage-disk {})
                                   (step :shrink :damaged)
                                   (step :grow nil [:failed ""])
                                   (step :heal nil)))))))
