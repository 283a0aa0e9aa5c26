(ns gossip-rs.nemesis.clock-test
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [clojure.test :refer [are deftest is]]
   [gossip-rs.nemesis.clock :as clock]))

(deftest the-kernels-clock-is-set-only-on-a-machine-of-its-own
  (are [node problem] (= problem (clock/system-clock-problem node {"control" "a", "n2" "b"}))
    {:boot-id "c"}                   nil
    {:boot-id "c", :container? true} "it is a container, and shares its host's clock"
    {:boot-id "a"}                   "it shares its kernel with control"
    {:boot-id "b"}                   "it shares its kernel with n2"
    {:boot-id ""}                    "its kernel cannot be identified"))

(deftest the-kernels-time-is-computed-when-the-command-runs
  (when (.exists (io/file "/proc/uptime"))
    (let [number  #(-> (shell/sh "bash" "-c" %) :out str/trim parse-long)
          uptime  #(* 10 (number "cut -d' ' -f1 /proc/uptime | tr -d ."))
          boot-ms 1700000000123
          command (str "date +%s%3N -d " (clock/kernel-time boot-ms))]
      (is (<= (uptime) (- (number command) boot-ms) (uptime))))))
