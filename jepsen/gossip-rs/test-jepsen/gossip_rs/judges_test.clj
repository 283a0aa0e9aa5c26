(ns gossip-rs.judges-test
  "Whole runs in simulated time against a service of a few lines: honest ones pass all judges of this project, and each planted bug is caught by
  those that are there for it."
  (:require [clojure.java.io :as io]
            [clojure.test :refer [deftest is testing]]
            [gossip-rs.checker :as checker]
            [gossip-rs.checker.elle :as elle]
            [gossip-rs.checker.knossos :as knossos]
            [gossip-rs.findings :as findings]
            [gossip-rs.generator :as generator]
            [gossip-rs.guarantees :as guarantees]
            [gossip-rs.service :as service]
            [gossip-rs.workload :as workload]
            [jepsen.checker :as jepsen]
            [jepsen.generator.test :as simulated])
  (:import (java.nio.file Files)
           (java.nio.file.attribute FileAttribute)))

(def ^:private schedule
  [{:at 1500, :f :kill, :value ["n1"]}
   {:at 3000, :f :start, :value nil}])

(defn- simulate
  "The history of a run of this workload, with `complete` as the service and the
  nemesis."
  [name seconds complete]
  (let [plan (merge (workload/by-name name)
                    service/rules
                    {:workload        name
                     :seed            7
                     :lease-ms        2000
                     :nodes           ["n1" "n2" "n3"]
                     :concurrency     6
                     :rate            40.0
                     :time-limit      seconds
                     :max-extension-s 20
                     :schedule        schedule
                     :beginnings      [nil 0]})]
    (->> (simulated/simulate (simulated/n+nemesis-context (generator/thread-count plan))
                             (generator/generator plan)
                             complete)
         (remove (comp #{:log :sleep} :type))
         (map-indexed #(assoc (into {} %2) :index %1))
         vec)))

(defn- run
  [name seconds & options]
  (simulate name seconds (apply service/service options)))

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
        (is (some #(and (= :read-view (:f %)) (:final? (:value %))) ops) "the gossip is checked")
        (is (some #(and (= :start (:f %)) (< 3000000000 (:time %) 3100000000)) ops) "the schedule's offsets are kept")))))

(deftest planted-bugs-are-caught
  (doseq [[bug who] {:lease-ignored #{:S1}, :fence-kept #{:S1 :S2 :knossos}, :done-is-granted #{:S3 :knossos}, :fence-free #{:S2 :knossos}
                     :write-lost #{:knossos :elle}, :cut-lost #{:S4}, :live-run-deleted #{:S3}}]
    (let [caught (caught (run "full-lifecycle" 12 :bug bug))]
      (is (every? caught who) (str bug " is caught by " caught)))))

(defn- with-slow-kill
  "The history of a 5 s run whose kill takes this many seconds."
  [seconds]
  (let [service (service/service)]
    (simulate "lease-exclusivity" 5 (fn [context op]
                                      (cond-> (service context op)
                                        (= :kill (:f op)) (update :time + (* seconds 1000000000)))))))

(deftest the-load-waits-for-a-late-nemesis-within-a-bound
  (let [ops     (with-slow-kill 8)
        time-of (fn [f] (:time (last (filter #(= f (:f %)) ops))))]
    (is (= {:planned 2, :executed 2, :ineffective 0} (findings/steps schedule ops)))
    (is (<= 1500000000 (- (time-of :start) (time-of :kill))) "the fault lasts as long as planned")
    (is (some #(and (= :acquire (:f %)) (< (time-of :start) (:time %) (time-of :heal))) ops)))
  (is (= 1 (:executed (findings/steps schedule (with-slow-kill 30))))))

(deftest a-knossos-failure-leaves-a-picture
  (let [folder  (.toFile (Files/createTempDirectory "run" (make-array FileAttribute 0)))
        result  (knossos/check-ops (run "full-lifecycle" 12 :bug :fence-free) 5000 (io/file folder "knossos"))
        picture (:picture (first (vals (:anomalies result))))]
    (is (re-find #"<svg" (slurp (io/file folder picture))))
    (run! io/delete-file (reverse (file-seq folder)))))

(deftest a-checker-that-times-out-is-unknown
  (let [hung (reify jepsen/Checker
               (check [_ _ _ _]
                 (Thread/sleep 60000)))]
    (is (= :unknown (:valid? (jepsen/check (checker/with-timeout 50 hung) {} [] {})))))
  (is (= :unknown (:valid? (knossos/check-ops (run "lease-exclusivity" 5) 0)))))
