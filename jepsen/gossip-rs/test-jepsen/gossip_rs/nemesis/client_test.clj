(ns gossip-rs.nemesis.client-test
  (:require
   [clojure.test :refer [are deftest]]
   [gossip-rs.nemesis.client :as client]))

(defn- outcome
  "The type of the completion, and how many requests were sent. The calling thread
  gets the first type of response, and a duplicate gets the second."
  [fault f own & [duplicate]]
  (let [sent   (atom 0)
        caller (Thread/currentThread)
        invoke (fn []
                 (swap! sent inc)
                 {:type (if (= caller (Thread/currentThread)) own duplicate)})]
    [(:type (client/invoke-with-fault fault {:f f} invoke)) @sent]))

(deftest a-fault-never-turns-a-possible-effect-into-a-failure
  (are [expected arguments] (= expected (apply outcome arguments))
    [:info 0] [:hang :renew :ok]
    [:fail 0] [:hang :read-shard :ok]
    [:info 1] [:lose-answers :renew :ok]
    [:ok 1]   [[:delay-answers 1] :renew :ok]
    [:ok 2]   [:duplicate :renew :ok :fail]
    [:fail 2] [:duplicate :renew :fail :fail]
    [:ok 2]   [:duplicate :renew :fail :ok]
    [:info 2] [:duplicate :renew :fail :info]))

(deftest a-duplicated-request-is-recorded-with-one-whole-response
  (let [caller    (Thread/currentThread)
        rejection {:type :fail, :error [:lease-held "leased"], :log {:index 7}}]
    (are [copy] (= (assoc copy :duplicated? true)
                   (client/invoke-with-fault
                     :duplicate
                     {:f :acquire}
                     #(if (= caller (Thread/currentThread)) rejection copy)))
      {:type :ok, :value {:fence 2}, :log {:index 8}}
      {:type :info, :error [:transport "timed out"]})))
