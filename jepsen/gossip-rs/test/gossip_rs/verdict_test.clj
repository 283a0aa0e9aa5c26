(ns gossip-rs.verdict-test
  (:require
   [clojure.string :as str]
   [clojure.test :refer [are deftest is]]
   [gossip-rs.verdict :as verdict]))

(deftest the-worst-verdict-never-hides-a-violation
  (are [verdicts code] (= code (verdict/exit-code (verdict/worst verdicts)))
    [true true]                    0
    [true false]                   1
    [:unknown :crashed false true] 1
    [true :unknown]                2
    nil                            2
    [:unknown :crashed]            255
    [true nil]                     255))

(deftest the-summary-counts-each-verdict
  (let [plan {:workload "w", :nemesis "n", :seed 7}]
    (is (= ["FAIL     w under n, seed 7"
            "PASS     w under n, seed 7"
            "UNKNOWN  w under n, seed 7: the run crashed"
            "3 runs: 1 PASS, 1 FAIL, 1 UNKNOWN"]
           (str/split-lines (verdict/summary [[plan false] [plan true] [plan nil]]))))))
