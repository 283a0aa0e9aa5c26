(ns gossip-rs.nemesis.custom-fault-test
  (:require
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.checker.findings :as findings]
   [gossip-rs.custom :as custom]
   [gossip-rs.guide :as guide]
   [gossip-rs.nemesis-test :refer [with-nodes]]
   [gossip-rs.nemesis.net :as net]
   [gossip-rs.schedule :as schedule]
   [gossip-rs.verify :as verify]
   [jepsen.nemesis :as nemesis]))

(defn- plan
  [nemesis time-limit]
  (verify/plan {:nodes ["n1" "n2" "n3"], :nemesis nemesis, :test-seed 3, :time-limit time-limit}))

(defn- first-fault
  "Executes a nemesis's first fault. Returns its :start, its :stop and the run's :doubts."
  [name respond]
  (let [{:keys [schedule], :as plan} (plan name 20)]
    (with-nodes {:schedule schedule, :net (net/net)} respond
      (fn [test _]
        (run! #(% test) (keep :setup (:packages (:nemesis test))))
        (let [ops     (map #(assoc % :process :nemesis) (take 2 (schedule/steps plan)))
              history (into [] (mapcat #(vector % (nemesis/invoke! (:nemesis test) test %))) ops)]
          {:start  (history 1)
           :stop   (history 3)
           :doubts (findings/custom-doubts schedule history)})))))

(defn- with-guides-partition
  [f]
  (guide/with-example "gossip-rs.nemesis.custom.leader-in-minority" f))

(deftest the-readmes-partition-is-recorded-like-a-built-in-one
  (with-guides-partition
    (fn []
      (let [{:keys [start stop doubts]} (first-fault "leader-in-minority"
                                                     (constantly " 3 90 DROP"))]
        (is (= [:start-partition :stop-partition] [(:f start) (:f stop)]))
        (is (= {:cut [["n1" "n2"] ["n1" "n3"] ["n2" "n1"] ["n3" "n1"]]} (:value start)))
        (is (empty? doubts)))
      (is (= "no step of leader-in-minority took effect"
             (first (:doubts (first-fault "leader-in-minority" (constantly "")))))))))

(deftest a-declared-pause-must-be-observed
  (with-redefs [custom/package (fn [_ _]
                                 {:effects #{:pauses-node}
                                  :nemesis (nemesis/hammer-time (constantly "n2") "server")})]
    (let [with-state (fn [state]
                       (first-fault "admin" #(when (str/includes? % "ps -o stat") state)))
          {:keys [start stop doubts]} (with-state "T")]
      (is (= [[:pause ["n2"]] [:resume ["n2"]]] (map (juxt :f :value) [start stop])))
      (is (empty? doubts))
      (is (re-find #":pauses-node was not observed on n2" (last (:doubts (with-state "S"))))))))

(deftest a-custom-partition-never-overlaps-a-built-in-one
  (with-guides-partition
    (fn []
      (let [steps      (schedule/steps (plan "combined,leader-in-minority" 600))
            partitions (filter (comp #{:start-partition :stop-partition} :f) steps)]
        (is (every? #{[:start-partition :stop-partition]} (partition 2 (map :f partitions))))
        (is (some :action partitions))
        (is (some custom/step? steps) "others are skipped")))))

(deftest effects-that-no-fault-has-are-refused
  (with-redefs [custom/package (constantly {:effects #{:cuts-links :pauses-node}
                                            :nemesis nemesis/noop})]
    (is (thrown-with-msg? Exception #"needs one of these as :effects: #\{:cuts-links}"
                          (plan "admin" 20)))))
