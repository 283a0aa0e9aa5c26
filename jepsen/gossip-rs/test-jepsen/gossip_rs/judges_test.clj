(ns gossip-rs.judges-test
  "Whole runs in simulated time against a service of a few lines: honest ones pass all judges of this project, and each planted bug is caught by
  those that are there for it."
  (:require [clojure.test :refer [deftest is testing]]
            [gossip-rs.checker.elle :as elle]
            [gossip-rs.checker.knossos :as knossos]
            [gossip-rs.generator :as generator]
            [gossip-rs.guarantees :as guarantees]
            [gossip-rs.service :as service]
            [gossip-rs.workload :as workload]
            [jepsen.generator.test :as simulated]))

(defn- run
  "The history of a run of this workload."
  [name seconds & options]
  (let [plan (merge (workload/by-name name)
                    service/rules
                    {:seed 7, :lease-ms 2000, :nodes ["n1" "n2" "n3"], :concurrency 6, :rate 40.0, :time-limit seconds, :run generator/main
                     :roots (workload/roots generator/main (workload/root-count name (* 40 seconds)))
                     :schedule [{:at 1500, :f :kill, :value ["n1"]} {:at 3000, :f :start, :value nil}]})]
    (->> (simulated/simulate (simulated/n+nemesis-context 6) (generator/generator plan) (apply service/service options))
         (remove (comp #{:log :sleep} :type))
         (map-indexed #(assoc (into {} %2) :index %1))
         vec)))

(defn- caught
  "Who rejects a history: ids of S1 to S4, :knossos, :elle."
  [ops]
  (set (concat (for [[id {:keys [valid?]}] (guarantees/judge service/rules ops), :when (false? valid?)] id)
               (when (false? (:valid? (knossos/check-ops ops 5000))) [:knossos])
               (when (false? (:valid? (elle/check-ops ops nil))) [:elle]))))

(deftest honest-runs-pass-and-come-to-their-end
  (doseq [{:keys [name]} workload/catalogue]
    (testing name
      (let [ops (run name 10 :lose 20), last-reads (filter #(and (= :ok (:type %)) (= :read-run (:f %))) ops)]
        (is (= #{} (caught ops)))
        (is (= ["main" "main" "main"] (map (comp :run :value) last-reads)))
        (is (= #{:done} (set (map (comp :status :value) last-reads))))
        (is (some #(and (= :start (:f %)) (< 3000000000 (:time %) 3100000000)) ops) "the schedule's offsets are kept")))))

(deftest planted-bugs-are-caught
  (doseq [[bug who] {:lease-ignored #{:S1}, :fence-kept #{:S1 :S2 :knossos}, :done-is-granted #{:S3 :knossos}, :fence-free #{:S2 :knossos}
                     :write-lost #{:knossos :elle}, :cut-lost #{:S4}, :live-run-deleted #{:S3}}]
    (let [caught (caught (run "full-lifecycle" 12 :bug bug))]
      (is (every? caught who) (str bug " is caught by " caught)))))
