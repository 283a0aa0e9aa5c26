(ns gossip-rs.checker-test
  (:require [clojure.test :refer [deftest is]]
            [gossip-rs.checker :as checker]))

(deftest whatever-somebody-found-is-told-to-the-judge
  (let [found (fn [results & history] (checker/findings results history))
        ids   (fn [results & history] (map :id (:found (apply found results history))))]
    (is (= [] (ids {:guarantees {:valid? true, :S1 {:valid? true, :violations []}}})))
    (is (= ["S2"] (ids {:guarantees {:valid? true, :S2 {:valid? false, :violations [{:message "a", :at [1]}]}}})))
    (is (= ["L"] (ids {:linearizable {:anomalies {"s" {:message "a", :at [1]}}}})))
    (is (= ["L" "L"] (ids {:elle {:foreign [{:message "a", :at [1]}], :anomaly-types [:G1c], :at [3]}})))
    (is (= ["S6"] (ids {} {:f :heal, :error [:not-serving "n1 did not serve"], :index 7})))
    (is (= ["n1 died"] (:violations (found {:nodes {:wrong ["n1 died"]}}))))
    (is (= ["healing: n1 is out of reach"] (:doubts (found {} {:f :heal, :error [:heal-failed "n1 is out of reach"]}))))
    (is (= ["no log of n1" "Knossos gave up on s" "1 operations ended in java.lang.Exception" "checker elle failed: stack"]
           (:doubts (found {:nodes {:unseen ["no log of n1"]}, :linearizable {:unknown ["s"]}, :elle {:error "stack"}}
                           {:process 3, :type :info, :exception {:via [{:type 'java.lang.Exception}]}}))))))

(deftest the-printed-command-repeats-the-run
  (is (= "lein run test --workload w --nemesis n --nodes a,b --time-limit 5 --concurrency 3 --rate 40.0 --test-seed 7 --bin 'my build' --mutant m"
         (checker/command {:workload "w", :nemesis-name "n", :nodes ["a" "b"], :time-limit 5, :concurrency 3, :rate 40.0, :test-seed 7, :bin "my build"
                           :mutant "m", :username "root", :shared "/shared"})))
  (is (re-find #" --shared /mnt --username admin --ssh-private-key key --tls$"
               (checker/command {:shared "/mnt", :username "admin", :password "secret", :ssh-private-key "key", :tls true}))))
