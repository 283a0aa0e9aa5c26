(ns gossip-rs.workload-test
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.workload :as workload]))

(deftest a-workload-that-does-not-load-is-named
  (is (thrown-with-msg? Exception #"^--workload absent: Could not locate"
                        (workload/build {:workload "absent"}))))

(deftest every-workload-states-its-operations-and-violations
  (is (<= 13 (count (workload/names))))
  (doseq [name (workload/names)
          :let [path   (str "gossip_rs/workload/" (str/replace name "-" "_") ".clj")
                source (slurp (io/resource path))]]
    (is (re-matches #"[A-Z].{20,100}\." (workload/description name)) name)
    (is (re-find #"(?s)Operations: .*Violations: " source) name)))
