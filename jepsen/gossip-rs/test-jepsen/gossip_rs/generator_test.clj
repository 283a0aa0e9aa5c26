(ns gossip-rs.generator-test
  "Whole runs in simulated time, against a stub that grants every request."
  (:require
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.checker.findings :as findings]
   [gossip-rs.core :as core]
   [gossip-rs.schedule :as schedule]
   [gossip-rs.side-load :as side-load]
   [gossip-rs.verify :as verify]
   [gossip-rs.workload :as workload]
   [jepsen.generator :as gen]
   [jepsen.generator.test :as simulated]))

(def ^:private second-ns 1000000000)

(defn- settings
  [workload & {:as more}]
  (merge (core/settings {:nodes ["n1" "n2" "n3"], :concurrency 4, :rate 40.0, :time-limit 5}
                        (verify/plan {:workload workload, :nodes ["n1" "n2" "n3"]}))
         {:test-seed       7
          :max-extension-s 20
          :schedule        [{:at 1500, :f :kill, :value ["n1"]}
                            {:at 3000, :f :start, :value nil}]
          :beginnings      [nil 0]}
         more))

(defn- sleep-as-call
  "In Jepsen's simulation, a sleep takes no time."
  [op]
  (cond-> op
    (= :sleep (:type op)) (assoc :type :invoke, :f :sleep, :value {:seconds (:value op)})))

(defn- complete
  [{:keys [type f time], :as op}]
  (cond-> (update op :time + (if (= :sleep f) (long (* second-ns (:seconds (:value op)))) 3000000))
    (= :invoke type)       (assoc :type :ok)
    (#{:acquire :claim} f) (update :value merge {:shard "main-0", :fence time})
    (= :unfinished f)      (assoc-in [:value :active] 0)))

(defn- simulate
  "The history of a run. `adjust` may change each completion."
  ([opts]
   (simulate opts identity))
  ([opts adjust]
   (let [workload (side-load/add-to (workload/build opts) opts)]
     (->> (simulated/simulate (simulated/n+nemesis-context (:threads workload))
                              (gen/map sleep-as-call (core/generator opts workload))
                              (fn [_ op] (adjust (complete op))))
          (remove (comp #{:sleep} :f))))))

(defn- time-of
  [history f]
  (:time (last (filter #(= f (:f %)) history))))

(deftest every-workload-goes-through-all-phases
  (doseq [name (workload/names)
          :let [history (simulate (settings name))
                ok      (filter #(= :ok (:type %)) history)
                op-ids  (distinct (keep (comp :op-id :value) ok))]]
    (testing name
      (is (= ["n1" "n2" "n3"]
             (for [{:keys [f value]} ok
                   :when (and (= :read-run f) (= "main" (:run value)))]
               (:node value))))
      (is (some #(and (= :read-view (:f %)) (:final? (:value %))) ok))
      (is (some #(= :plant (:f %)) ok) "every workload has a scan")
      (is (some #(= :split-replace (:f %)) ok) "every workload splits shards")
      (is (< 20 (count op-ids)))
      (is (< 3.0 (/ (time-of history :start) 1e9) 3.2) "the schedule is followed"))))

(deftest a-scan-is-added-if-a-required-uncommitted-page-is-missing
  (let [steps-after-heal (fn [workload]
                           (->> (simulate (settings workload))
                                (drop-while #(not= :heal (:f %)))
                                (filter #(and (= :invoke (:type %)) (:scan (:value %))))
                                (map :f)))]
    (is (= [:plant :stop-scanners] (take 2 (steps-after-heal "scan-exactly-once"))))
    (is (empty? (steps-after-heal "lease-exclusivity")))))

(deftest the-seed-determines-a-workers-first-requests
  (let [first-requests (fn [seed]
                         (->> (simulate (settings "full-lifecycle" :test-seed seed))
                              (filter #(and (= :invoke (:type %)) (= 1 (:process %))))
                              (map (comp :op-id :value))
                              (take 10)))]
    (is (= (first-requests 7) (first-requests 7)))
    (is (not= (first-requests 7) (first-requests 8)))))

(deftest a-mutation-without-a-response-is-retried-even-after-the-load
  (let [healed?  (atom false)
        history  (simulate (settings "checkpoint-fence")
                           (fn [op]
                             (when (= :heal (:f op))
                               (reset! healed? true))
                             (cond-> op
                               (and (= :checkpoint (:f op)) (not @healed?))
                               (assoc :type :info))))
        requests (->> history
                      (filter #(and (= :checkpoint (:f %)) (not= :invoke (:type %))))
                      (group-by (comp :op-id :value))
                      vals)]
    (is (= 5 (count requests)) "each worker and the side load keep retrying a checkpoint")
    (doseq [tries requests]
      (is (= :ok (:type (last tries))))
      (is (every? :retry? (rest tries)))
      (is (apply = (map :first-sent tries))))))

(deftest a-function-decides-only-after-the-previous-response
  (let [decide   (fn [_ ctx] {:f :second, :value (:time ctx)})
        workload {:events         hash-map
                  :last-generator [{:f :first} (gen/once decide)]}
        history  (simulated/simulate (simulated/n+nemesis-context 1)
                                     (core/generator (settings "lease-exclusivity") workload)
                                     (fn [_ op] (complete op)))
        decision (first (filter #(= :second (:f %)) history))]
    (is (= (time-of history :first) (:value decision)))))

(deftest the-load-waits-for-a-late-nemesis-within-a-bound
  (let [opts      (settings "lease-exclusivity")
        slow-kill (fn [seconds]
                    (simulate opts #(cond-> %
                                      (= :kill (:f %)) (update :time + (* seconds second-ns)))))
        history   (slow-kill 8)]
    (is (= {:planned 2, :executed 2, :ineffective 0}
           (findings/steps (:schedule opts) history)))
    (is (<= 1.5e9 (- (time-of history :start) (time-of history :kill)))
        "the fault lasts as long as planned")
    (is (< (time-of history :start) (time-of history :acquire) (time-of history :heal)))
    (is (= 1 (:executed (findings/steps (:schedule opts) (slow-kill 30)))))))

(deftest a-run-ends-if-healing-aborts-it
  (let [history (simulate (settings "lease-exclusivity")
                          #(cond-> % (= :heal (:f %)) (assoc :abort? true)))]
    (is (= :heal (:f (last history))))))

(deftest a-step-knows-whether-another-fault-reduces-the-quorum
  (let [degraded (fn [start stop]
                   (->> {:schedule   (mapv #(hash-map :f %) [start :shrink stop :grow])
                         :beginnings [nil nil 0 1]}
                        schedule/steps
                        (filter (comp #{:shrink :grow} :f))
                        (map :degraded?)))]
    (is (= [true false] (degraded :kill :start)))
    (is (= [true false] (degraded :pause :resume)))
    (is (= [true false] (degraded :start-partition :stop-partition)))
    (is (= [false false] (degraded :skew :reset-clock)))))
