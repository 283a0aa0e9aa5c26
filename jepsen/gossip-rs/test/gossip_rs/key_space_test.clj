(ns gossip-rs.key-space-test
  (:require
   [clojure.test :refer [deftest is]]
   [gossip-rs.key-space :as key-space]))

(deftest roots-cover-all-keys
  (doseq [n [1 3 10 700]]
    (let [roots (key-space/roots "r" n)]
      (is (= n (count (distinct (map :shard roots)))))
      (is (= [nil nil] [(:start (first roots)) (:end (last roots))]))
      (is (= (map :end (butlast roots)) (map :start (rest roots)))))))

(def ^:private lease
  {:start "10000000", :end "10000010", :cursor "10000003"})

(deftest a-cursor-advances-within-its-range
  (is (= "10000005" (key-space/advance lease 2)))
  (is (= "1000000f" (key-space/advance lease 1000)))
  (is (= "10000002" (key-space/advance {:start "1000000000"} 1)) "after a longer key")
  (is (= "00000001" (key-space/advance {} 1))))

(deftest an-invalid-cursor-is-behind-or-outside
  (is (= "10000002" (key-space/invalid-cursor lease)))
  (is (= "10000010" (key-space/invalid-cursor (dissoc lease :cursor))))
  (is (nil? (key-space/invalid-cursor {}))))

(deftest split-points-need-enough-keys
  (is (nil? (key-space/split-points lease 1)))
  (is (= ["40000000" "80000000" "c0000000"] (key-space/split-points {} 3))))
