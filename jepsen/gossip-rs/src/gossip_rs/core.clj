(ns gossip-rs.core
  "Assembles a Jepsen test from a workload, the nemesis and a plan."
  (:require
   [gossip-rs.client :as client]
   [gossip-rs.db :as db]
   [gossip-rs.generator :as generator]
   [gossip-rs.lost-connections :as lost-connections]
   [gossip-rs.nemesis :as nemesis]
   [gossip-rs.nemesis.heal :as heal]
   [gossip-rs.nemesis.net :as net]
   [gossip-rs.nemesis.reconfigure :as reconfigure]
   [gossip-rs.os :as os]
   [gossip-rs.remote :as remote]
   [gossip-rs.schedule :as schedule]
   [gossip-rs.side-load :as side-load]
   [gossip-rs.workload :as workload]
   [jepsen.generator :as gen]
   [jepsen.tests :as tests]))

(defn- event-ops
  "The pass criteria look for a workload's events among the nemesis's operations."
  [workload]
  (delay (for [[f value] (sort-by key ((:events workload)))]
           {:type :info, :f f, :value value, :event? true})))

(defn- share-history-writer!
  "An empty generator. `gossip-rs.interrupt` needs the writer, which only generators get."
  [test _]
  (swap! (:recording test) assoc :history-writer (:history-writer (:store test)))
  nil)

(defn generator
  "The phases of a run."
  [opts workload]
  (->> (gen/phases
         (gen/nemesis (reconfigure/founding-op opts))
         (gen/clients (:init-generator workload))
         (schedule/with-faults opts (:generator workload))
         (gen/log "Ending all faults")
         (gen/nemesis (heal/op (:nodes opts)))
         (gen/log "Retrying requests that have no response")
         (gen/time-limit 60 (gen/on-threads #{0} generator/retry-unanswered))
         (gen/log "Finishing all work")
         (gen/clients (:final-generator workload))
         (gen/nemesis (event-ops workload))
         (gen/log "Reading the final state")
         (gen/clients (:read-generator workload))
         (gen/clients (:views-generator workload))
         (gen/clients (:last-generator workload)))
       ((:wrap-generator workload identity))
       generator/unchanged-while-pending
       generator/track-unanswered
       (generator/until :abort?)))

(defn settings
  "Merges the command line's options with a plan from `gossip-rs.verify/plan`.
  Workloads and nemeses get the result, and it is stored with the run."
  [options plan]
  (-> (merge (dissoc options :plans :argv :node-env :node-flags) plan)
      (dissoc :nemesis :seed :concurrency)
      (assoc :name (str (:workload plan) "-" (:nemesis plan))
             :nemesis-name (:nemesis plan)
             :test-seed (:seed plan)
             :workers (:concurrency options))))

(defn- logging
  "The history has every operation. Logging them too would flood the terminal."
  [{:keys [quiet?]}]
  (let [level (if quiet? :warn :info)]
    {:overrides {"jepsen.print"        :warn
                 "jepsen.control.util" :warn
                 "jepsen"              level
                 "gossip-rs"           level}}))

(defn gossip-test
  "The test map for these `settings`."
  [opts]
  (let [workload (side-load/add-to (workload/build opts) opts)
        faults   (nemesis/package opts)
        client   (client/client (:handlers workload))]
    (merge tests/noop-test
           (dissoc opts :hosts :password)
           {:concurrency (:threads workload)
            :scan?       (contains? (:handlers workload) :plant)
            :logging     (logging opts)
            :remote      (assoc (remote/->SSH (:hosts opts) (:password opts))
                                :on-login (os/reservation opts))
            :recording   (atom {})
            :nonserializable-keys [:recording]
            :os          (os/os)
            :db          (db/db (concat (:hooks faults) (:hooks workload)))
            :net         (net/net)
            :client      ((:wrap-client faults) ((:wrap-client workload) client))
            :nemesis     (:nemesis faults)
            :generator   [share-history-writer! (generator opts workload)]
            :checker     (lost-connections/checker (:checkers workload) (:perf faults))})))
