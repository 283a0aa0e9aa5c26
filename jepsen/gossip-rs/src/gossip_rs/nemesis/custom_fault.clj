(ns gossip-rs.nemesis.custom-fault
  "Starts and stops the faults of the Jepsen nemeses that `gossip-rs.custom` describes.

  `gossip-rs.schedule` gives their operations the :f of the built-in fault with the
  same effects. Their completions get that fault's kind of value, so every checker
  treats them like it."
  (:require
   [clojure.string :as str]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.custom :as custom]
   [gossip-rs.db :as db]
   [gossip-rs.nemesis.net :as net]
   [gossip-rs.nemesis.step :as step]
   [jepsen.control :as c]
   [jepsen.nemesis :as nemesis]))

(defn- named-nodes
  [test value]
  (filterv (set (tree-seq coll? seq value)) (:nodes test)))

(defn- require-on-each!
  "Fails the step unless `(observed?)` is true on each of the nodes."
  [test nodes effect observed?]
  (cluster/retry 0.5
                 #(when-let [others (seq (remove (c/with-nodes test nodes (observed?)) nodes))]
                    (step/no-effect! (str effect " was not observed on " (str/join ", " others))))))

(defn- observe!
  "Checks the effects that the suite can see on the nodes."
  [test effects nodes]
  (when (empty? nodes)
    (step/no-effect! "it cut no link, and the :value of its :start names no node"))
  (when (effects :pauses-node)
    (require-on-each! test nodes :pauses-node db/stopped?))
  (when (effects :stops-node)
    (require-on-each! test nodes :stops-node (complement db/running?))
    (run! #(db/set-state! test % :up? false) nodes)))

(defn- built-in-value
  "Jepsen's nemeses return {node result} where the built-in faults list their nodes."
  [test effects value]
  (if (and (map? value)
           (every? (set (:nodes test)) (keys value))
           (not (effects :skews-clocks)))
    (named-nodes test (keys value))
    value))

(defn- invoke!
  [test {:keys [nemesis nodes]} f]
  (nemesis/invoke! nemesis
                   (assoc test :nodes nodes)
                   {:process :nemesis, :type :info, :f f, :value nil}))

;; `state` is an atom with the :packages by name, and the :active fault.

(defn- check-start
  "Adds an :error to the completion of a :start that did not do what it declares."
  [test {:keys [effects hit links]} completion]
  (cond
    (:error completion)
    completion

    (and (seq links) (not (effects :cuts-links)))
    (assoc completion :error [:failed "it cut links, but does not declare :cuts-links"])

    :else
    (step/attempt completion #(observe! test effects hit))))

(defn- start!
  "A :start that throws may have hit any node."
  [state test {:keys [name nodes], :as op}]
  (let [fault                (assoc (get-in @state [:packages name]) :nodes nodes)
        started              (step/attempt (assoc op :value (:nodes test))
                                           #(select-keys (invoke! test fault :start)
                                                         [:value :error]))
        {:keys [links note]} (net/take-record! test)
        value                (if (and (seq links) (:cuts-links (:effects fault)))
                               {:cut (vec links)}
                               (built-in-value test (:effects fault) (:value started)))
        active               (assoc fault :hit (named-nodes test value), :links links)]
    (swap! state assoc :active active)
    (check-start test active (cond-> (assoc started :value value)
                               note (assoc :note note)))))

(defn- stop!
  [state test _]
  (when-let [{:keys [effects hit links], :as fault} (:active @state)]
    (let [{:keys [error]} (invoke! test fault :stop)]
      (when error
        (throw (ex-info (str error) {}))))
    (swap! state dissoc :active)
    (when (and (seq links) (zero? (:packets (net/take-record! test))))
      (step/no-effect! "no packet was dropped, or :stop did not call net/heal!"))
    {:value (when (some effects [:stops-node :pauses-node]) hit)}))

(defn- set-up!
  [state {:keys [schedule], :as opts} test]
  (doseq [name (custom/names-in (filter custom/lasting? schedule))
          :let [package (update (custom/package opts name) :nemesis nemesis/setup! test)]]
    (swap! state assoc-in [:packages name] package)))

(defn- tear-down!
  [state test]
  (doseq [{:keys [nemesis]} (vals (:packages @state))]
    (nemesis/teardown! nemesis test)))

(defn- heal!
  [state test _]
  (when-let [fault (:active @state)]
    (invoke! test fault :stop)))

(defn package
  [opts]
  (let [state (atom {})]
    {:steps        {:start-custom (partial start! state)
                    :stop-custom  (partial stop! state)}
     :setup        (partial set-up! state opts)
     :teardown     (partial tear-down! state)
     :heal-cluster (partial heal! state)}))
