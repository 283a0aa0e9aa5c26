(ns gossip-rs.verdict-test
  (:require [clojure.test :refer [are deftest is]]
            [gossip-rs.verdict :as verdict]))

(deftest test-exits-with-the-code-of-the-first-run-that-did-not-pass
  (are [verdicts code] (= code (verdict/exit-code (verdict/until-failure identity verdicts)))
    [true]                0
    [true true]           0
    [false]               1
    [true false :unknown] 1
    [:unknown false]      2
    []                    2
    [true :crashed]       255
    [nil]                 255))

(deftest no-run-starts-after-a-failure
  (let [started (atom [])]
    (verdict/until-failure (fn [number]
                             (swap! started conj number)
                             (< number 2))
                           (range 100))
    (is (= [0 1 2] @started))))

(deftest test-all-never-hides-a-violation
  (are [verdicts code] (= code (verdict/exit-code (verdict/worst verdicts)))
    [true true]                    0
    [true false]                   1
    [:unknown :crashed false true] 1
    [true :unknown]                2
    nil                            2
    [:unknown :crashed]            255
    [true nil]                     255))
