(ns gossip-rs.nemesis.clock-test
  (:require
   [clojure.test :refer [are deftest]]
   [gossip-rs.nemesis.clock :as clock]))

(deftest the-kernels-clock-is-set-only-on-a-machine-of-its-own
  (are [node problem] (= problem (clock/system-clock-problem node {"control" "a", "n2" "b"}))
    {:boot-id "c"}                   nil
    {:boot-id "c", :container? true} "it is a container, and shares its host's clock"
    {:boot-id "a"}                   "it shares its kernel with control"
    {:boot-id "b"}                   "it shares its kernel with n2"
    {:boot-id ""}                    "its kernel cannot be identified"))
