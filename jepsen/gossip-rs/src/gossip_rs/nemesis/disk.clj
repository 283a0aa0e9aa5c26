(ns gossip-rs.nemesis.disk
  "Slows down syncs, and damages files. A :slow-sync prepares a power loss, and a
  :slow-disk is a fault of its own. A node whose disk was damaged is then replaced
  by the membership nemesis."
  (:require
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.disk :as disk]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.membership :as membership]
   [gossip-rs.nemesis.step :as step]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(def ^:private damaged-exit-code
  "The exit code of a node that has detected damage."
  3)

(defn- damage!
  "Kills a node, damages its disk, and starts it. If live data was damaged, the
  node must refuse to serve. The first damage always hits live data, or some
  seeds would never get a verdict."
  [damage-count test {{:keys [node how]} :value, :as op}]
  (membership/require-all-members! test op)
  (c/with-node test node
    (disk/prepare-damage! how)
    (db/kill! (:db test) test node)
    (gdb/set-state! test node :damaged? true, :out? true)
    (let [first?               (= 1 (swap! damage-count inc))
          {:keys [what live?]} (disk/damage! how first?)
          outcome              (gdb/start-once! test node 10)]
      (cond
        (and live? (= :serves outcome))
        (gdb/record-death! test node (str "it serves although " what))

        (not (int? outcome))
        (step/no-effect! (str what ", and " node " kept running"))

        (not= damaged-exit-code outcome)
        (gdb/record-death! test node (str what "; it exited with " outcome
                                          " instead of " damaged-exit-code)))
      {:value {:node node, :what what}})))

(defn- delay-syncs!
  "Returns how many syncs the previous settings delayed."
  [test nodes ms]
  (reduce + (vals (c/on-nodes test nodes (fn [_ _] (disk/delay-syncs! ms))))))

(defn- slow-down!
  [test {{:keys [nodes ms]} :value, :as op}]
  (let [nodes (case nodes
                :all       (:nodes test)
                :followers (filterv (partial not= (cluster/leader test)) (:nodes test))
                [nodes])]
    (step/attempt (assoc op :value {:nodes nodes, :ms ms})
                  #(delay-syncs! test nodes ms))))

(defn- reset-disks!
  [test _]
  (when (zero? (delay-syncs! test (:nodes test) 0))
    (step/no-effect! "no sync was delayed")))

(defn package
  [{:keys [records-syncs?]}]
  {:steps     {:slow-sync   slow-down!
               :reset-sync  (fn [test _] (delay-syncs! test (:nodes test) 0))
               :slow-disk   slow-down!
               :reset-disk  reset-disks!
               :damage-disk (partial damage! (atom 0))}
   :heal-node (when records-syncs?
                (fn [_ _] (disk/delay-syncs! 0)))
   :perf      #{(faults/plot-style :slow-sync "#C9C9C9")
                (faults/plot-style :slow-disk "#B8A98F")}})
