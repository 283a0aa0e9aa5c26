(ns gossip-rs.nemesis
  "Composes the families of faults under `gossip-rs.nemesis.*`.

  Each is a package with a :perf style and its :steps, as {f (fn [test op])}. These
  functions run in `step/attempt`. A package may also have:

    :setup-node, :teardown-node  see `gossip-rs.db`
    :setup, :teardown            (fn [test]) are called before and after the operations
    :before-step                 (fn [test op]) may delay any step
    :heal-node                   (fn [test node]) ends its faults on a node
    :heal-cluster                (fn [test seconds]) then restores the cluster
    :wrap-client                 (fn [client]) injects faults into the client"
  (:require
   [clojure.tools.logging :refer [info]]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.nemesis.bandwidth :as bandwidth]
   [gossip-rs.nemesis.client :as client]
   [gossip-rs.nemesis.clock :as clock]
   [gossip-rs.nemesis.custom :as custom]
   [gossip-rs.nemesis.custom-fault :as custom-fault]
   [gossip-rs.nemesis.disk :as disk]
   [gossip-rs.nemesis.heal :as heal]
   [gossip-rs.nemesis.membership :as membership]
   [gossip-rs.nemesis.partition :as partition]
   [gossip-rs.nemesis.points :as points]
   [gossip-rs.nemesis.process :as process]
   [gossip-rs.nemesis.reconfigure :as reconfigure]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.nemesis.upgrade :as upgrade]
   [gossip-rs.verify :as verify]
   [jepsen.nemesis :as nemesis]
   [jepsen.store :as store]))

(def ^:private families
  "In the order in which they are healed."
  [custom-fault/package
   client/package
   partition/package
   bandwidth/package
   points/package
   clock/package
   disk/package
   process/package
   reconfigure/package
   membership/package
   upgrade/package
   custom/package])

(defn resolve-targets
  "Replaces each role in a step's value with one of the `nodes`:

    [:leader node]    the result of `(leader)`, or that node if there is no leader
    [:follower node]  that node, or the first other one if it leads"
  [value nodes leader]
  (let [resolve     #(resolve-targets % nodes leader)
        [role node] (when (vector? value) value)]
    (cond
      (= :leader role)   (or (leader) node)
      (= :follower role) (first (remove #{(leader)} (cons node nodes)))
      (vector? value)    (mapv resolve value)
      (map? value)       (-> value (update-keys resolve) (update-vals resolve))
      :else              value)))

(defn- dispatch-f
  "The history uses :pause and :resume for both nodes and workers, and a custom
  fault uses the :f of a built-in one."
  [{:keys [f value action]}]
  (or action
      (when (:workers value)
        ({:pause :pause-workers, :resume :resume-workers} f))
      f))

(defn- invoke-step
  "The completion's :resolved is the planned value with names in place of roles."
  [handlers test {:keys [f value], :as op}]
  (let [resolved (->> (resolve-targets value (:nodes test) (memoize #(cluster/leader test)))
                      (reconfigure/aim-at-member test f))
        op       (cond-> (assoc op :value resolved)
                   (not= value resolved) (assoc :resolved resolved))]
    (-> (step/attempt op #((handlers (dispatch-f op)) test (assoc op :f (dispatch-f op))))
        (assoc :f f))))

(defn- record-event
  "An event is a scenario that a workload reports. An empty one did not occur."
  [op]
  (step/attempt op #(when (empty? (:value op))
                      (step/no-effect! "it did not occur"))))

(defrecord ScheduleNemesis [handlers packages]
  nemesis/Nemesis
  ;; The nemesis lives exactly as long as the deadlines that starvation affects.
  (setup! [this test]
    (swap! (:recording test) assoc
           :stop-monitor! (verify/start-monitor! (store/path! test))
           :zero-ms (heal/zero-ms))
    (run! #(% test) (keep :setup packages))
    this)

  (invoke! [_ test op]
    (run! #(% test op) (keep :before-step packages))
    (let [completion (if (:event? op)
                       (record-event op)
                       (invoke-step handlers test op))]
      (info (:f completion) (pr-str (:value completion)))
      completion))

  (teardown! [_ test]
    ((:stop-monitor! @(:recording test)))
    (run! #(% test) (keep :teardown packages))))

(defn package
  "All families in one package. Its :hooks are for the DB."
  [opts]
  (let [packages (mapv #(% opts) families)
        handlers (into {} (map :steps) (conj packages (heal/package packages)))]
    {:nemesis     (->ScheduleNemesis handlers packages)
     :perf        (into #{} (mapcat :perf) packages)
     :hooks       (map #(select-keys % [:setup-node :teardown-node]) packages)
     :wrap-client (apply comp (keep :wrap-client packages))}))
