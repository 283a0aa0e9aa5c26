(ns gossip-rs.checker.watch-test
  (:require
   [clojure.test :refer [deftest is]]
   [gossip-rs.checker.watch :as watch]
   [gossip-rs.fixtures :as fixtures]))

(def ^:private completed
  {:f :complete, :in {:run "r", :op-id "a"}, :log {:index 5, :effect 5}})

(defn- check
  "Checks a watch whose events are [index done], and whose node showed entry 6."
  [call & events]
  (let [events (for [[index done] events]
                 {:applied index, :changed-at index, :done done})
        result (watch/check {} (fixtures/sequential-history
                                 call
                                 {:f   :watch
                                  :in  {:run "r", :node "n1"}
                                  :out {:events events, :expected 6}}))]
    (cons (:valid? result) (map :message (:violations result)))))

(deftest a-watch-must-follow-the-log
  (is (= [true] (check completed [4 0] [5 1] [6 1])))
  (is (= [false "a watch at n1 went back from entry 7 to 6"]
         (check completed [7 1] [6 1])))
  (is (= [false "a watch at n1 shows 1 done shards instead of 0 at entry 4"]
         (check completed [4 1] [6 1])))
  (is (= [false "a watch at n1 shows 0 done shards instead of 1 at entry 6"]
         (check completed [6 0])))
  (is (= [false "a watch at n1 never delivered the change in entry 6"]
         (check completed [5 1]))))

(deftest a-completion-without-a-response-may-be-counted
  (let [unanswered (-> completed (dissoc :log) (assoc :type :info))]
    (is (= [true] (check unanswered [4 0] [6 1])))
    (is (false? (first (check unanswered [6 2]))))))

(deftest a-run-without-watches-is-unknown
  (is (= :unknown (:valid? (watch/check {} [])))))
