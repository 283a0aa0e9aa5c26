(ns gossip-rs.checker.digest-test
  (:require
   [clojure.test :refer [are deftest]]
   [gossip-rs.checker.digest :as digest]
   [gossip-rs.fixtures :as fixtures]))

(deftest only-a-finished-comparison-has-a-verdict
  (are [call valid?] (= valid? (:valid? (digest/check {} (fixtures/sequential-history call))))
    {:f :digest, :out {:exit 0}}              true
    {:f :digest, :out {:exit 7}}              false
    {:f :digest, :out {:exit 8}}              :unknown
    {:f :digest, :error [:not-done "absent"]} :unknown
    {:f :backup, :out {:exit 0}}              :unknown))
