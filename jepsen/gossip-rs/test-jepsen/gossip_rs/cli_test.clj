(ns gossip-rs.cli-test
  "The commands' exit codes, with everything real but the run itself."
  (:require [clojure.java.io :as io]
            [clojure.test :refer [are deftest]]
            [gossip-rs.checker :as checker]
            [gossip-rs.cli :as cli]
            [jepsen.core :as jepsen]
            [jepsen.store :as store])
  (:import (java.nio.file Files)
           (java.nio.file.attribute FileAttribute)))

(defn- exit-code
  "The exit code of a command whose runs end with these verdicts."
  [command verdicts]
  (let [folder (.toFile (Files/createTempDirectory "store" (make-array FileAttribute 0)))
        plans  (for [seed (range (count verdicts))]
                 {:workload "lease-exclusivity", :nemesis "none", :seed seed, :lease-ms 2000, :max-extension-s 1})
        code   (atom nil)]
    (with-redefs [store/base-dir   (str folder)
                  checker/crashed! (constantly :crashed)
                  jepsen/run!      (fn [test]
                                     (let [verdict (nth verdicts (:test-seed test))]
                                       (when (= :crashed verdict)
                                         (throw (ex-info "planted" {})))
                                       (assoc test :results {:valid? verdict})))]
      (with-out-str
        (reset! code (cli/execute! command {:nodes ["n1"], :concurrency 2, :rate 1.0, :time-limit 1, :plans plans}))))
    (run! io/delete-file (reverse (file-seq folder)))
    @code))

(deftest every-verdict-reaches-the-exit-code
  (are [verdicts code] (= code (exit-code "test" verdicts) (exit-code "test-all" verdicts))
    [true true]      0
    [true false]     1
    [false :unknown] 1
    [false :crashed] 1
    [true :unknown]  2
    [true :crashed]  255))
