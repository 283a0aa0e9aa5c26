(ns gossip-rs.nemesis.custom
  "Calls the :invoke of the nemeses that `gossip-rs.custom` describes."
  (:require
   [clojure.string :as str]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.custom :as custom]
   [gossip-rs.db :as db]
   [gossip-rs.nemesis.step :as step]
   [jepsen.control :as c]))

(def ^:private interruption-ms 250)

(defn- restarted-during
  "Calls `f`. Returns those of the nodes that then run a new process."
  [test nodes f]
  (let [pids   #(c/with-nodes test nodes (db/pid))
        before (pids)]
    (f)
    (set (for [[node pid] (pids)
               :when      (and pid (not= pid (before node)))]
           node))))

(defn- require-effect!
  "Calls `f`, which must have this effect on each of the nodes."
  [test nodes f effect]
  (let [affected (case effect
                   :restarts-node   (restarted-during test nodes f)
                   :interrupts-node (cluster/interrupted-during test nodes interruption-ms f))]
    (when-let [others (seq (remove affected nodes))]
      (step/no-effect! (str effect " was not observed on " (str/join ", " others))))))

(defn- halted?
  [test node]
  (let [{:keys [up? out?]} (db/state test node)]
    (or out? (not up?) (c/with-node test node (db/stopped?)))))

(defn- without-halted-nodes
  "A step with effects must not end another fault by restarting or resuming its node."
  [test step]
  (cond-> step
    (seq (:effects step)) (update :nodes #(vec (remove (partial halted? test) %)))))

(defn- invoke!
  [packages test op]
  (let [value   (without-halted-nodes test (:value op))
        op      (assoc op :value value)
        test    (assoc test :degraded? (:degraded? op))
        invoke  #((:invoke (packages (:name value))) test value)
        checked (reduce (fn [f effect] #(require-effect! test (:nodes value) f effect))
                        invoke
                        (:effects value))]
    (if (empty? (:nodes value))
      (assoc op :error [:skipped "another fault is in its way"])
      (do (checked)
          op))))

(defn package
  [opts]
  {:steps {:custom (partial invoke! (memoize (partial custom/package opts)))}
   :perf  #{{:name "custom", :fs #{:custom}, :color "#A0E9D8"}}})
