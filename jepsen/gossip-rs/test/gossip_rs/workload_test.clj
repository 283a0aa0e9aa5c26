(ns gossip-rs.workload-test
  (:require [clojure.test :refer [deftest is testing]]
            [gossip-rs.workload :as workload]))

(defn- plan
  [name & {:as more}]
  (merge (workload/by-name name) {:seed 7, :run "main", :lease-ms 2000, :rate 40.0, :roots (workload/roots "main" 24)} more))

(defn- ops
  "What a worker tries first, if nothing comes of it."
  [plan thread]
  (map first (take 200 (iterate (fn [[_ state]] (workload/next-op plan state 0)) (workload/next-op plan (workload/worker thread) 0)))))

(deftest roots-tile-all-keys
  (doseq [n [1 3 10 700]]
    (let [roots (workload/roots "r" n)]
      (is (= n (count (distinct (map :shard roots)))))
      (is (= [nil nil] [(:start (first roots)) (:end (last roots))]))
      (is (= (map :end (butlast roots)) (map :start (rest roots)))))))

(deftest the-same-seed-means-the-same
  (doseq [{:keys [name]} workload/catalogue]
    (is (= (ops (plan name) 3) (ops (plan name) 3)) name)
    (is (not= (ops (plan name) 3) (ops (plan name :seed 8) 3)) name)
    (is (not= (ops (plan name) 3) (ops (plan name) 4)) name)))

(deftest op-ids-are-drawn-once
  (let [ids (for [thread (range 50), op (ops (plan "full-lifecycle") thread), :let [id (:op-id (:value op))], :when id] id)]
    (is (< 5000 (count ids)))
    (is (apply distinct? ids))))

(def ^:private grant {:shard "main-1", :worker "w3", :fence 4, :start "10000000", :end "10000010", :cursor "10000003", :ids [7], :believed-until 9})

(defn- after
  "The worker after operations that ended so: [f type value error]."
  [& ends]
  (reduce (fn [state [f type value error]] (workload/learn {:lease-lost #{:fence-mismatch}} state {:f f, :value value} {:f f, :type type, :value value, :error error}))
          (workload/worker 3)
          ends))

(deftest a-worker-holds-what-it-was-granted-until-it-loses-it
  (let [write (assoc (select-keys grant [:shard :worker :fence]) :op-id "a", :cursor "10000005", :ids [7 8])]
    (is (= grant (:lease (after [:acquire :ok grant]))))
    (is (= ["10000005" [7 8]] ((juxt :cursor :ids) (:lease (after [:acquire :ok grant] [:checkpoint :ok write])))))
    (testing "a checkpoint without an answer may be there, and is sent again"
      (let [state (after [:acquire :ok grant] [:checkpoint :info write])]
        (is (= ["10000003" [7 8]] ((juxt :cursor :ids) (:lease state))))
        (is (= write (:value (first (workload/next-op (plan "checkpoint-fence") state 0)))))))
    (testing "what it lost it remembers, for late writes"
      (doseq [end [[:release :ok write] [:release :info write] [:checkpoint :fail write [:fence-mismatch ""]]]]
        (is (= [nil 4] ((juxt :lease (comp :fence peek :past)) (after [:acquire :ok grant] end))) (str end))))
    (testing "a replayed grant is no lease"
      (is (nil? (:lease (after [:acquire :ok grant] [:release :ok write] [:acquire :ok grant])))))))

(deftest keys-stay-where-they-belong
  (let [state (after [:acquire :ok grant])
        tried (fn [kind] (for [n (range 300)] (first (workload/next-op (plan "full-lifecycle" :held {kind 1}) (assoc state :tried n) 0))))]
    (is (every? #(and (= :checkpoint (:f %)) (<= 0 (compare (:cursor (:value %)) "10000003")) (neg? (compare (:cursor (:value %)) "10000010")))
                (tried :checkpoint)))
    (is (every? #(or (neg? (compare % "10000003")) (<= 0 (compare % "10000010"))) (map (comp :cursor :value) (tried :wrong-cursor))))
    (testing "there is no room for a cut: it tries something else"
      (is (not-any? (comp #{:split-replace} :f) (tried :split-replace))))))
