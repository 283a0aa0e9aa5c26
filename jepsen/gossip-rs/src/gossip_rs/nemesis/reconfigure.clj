(ns gossip-rs.nemesis.reconfigure
  "Founds the cluster with one node, and then adds, removes, wipes and replaces
  nodes. It uses only the flags and the `gossipctl` commands of the manual.

  Only one node changes at a time. The next step of the same kind continues an
  unfinished change, and other steps are skipped. Healing finishes it, and adds all
  nodes. A node's state in `gossip-rs.db` also has:

    :change    its unfinished change: :add, :remove or :replace
    :voter-id  its node id, from when it is seen to vote until it joins again
    :waiting?  it was started on an empty folder, and no `replace` has been tried

  A completion's value lists the nodes that the step has begun to change."
  (:require
   [clojure.string :as str]
   [clojure.walk :as walk]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.faults :as faults]
   [gossip-rs.gossipctl :as gossipctl]
   [gossip-rs.nemesis.partition :as partition]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(def ^:private chain
  "The iptables chain that cuts off a wiped node. The end of a partition leaves it."
  "GOSSIP-JEPSEN-WIPED")

(def ^:private min-voters-to-wipe
  "With fewer, the other voters would be no majority."
  3)

;; The members

(defn- members
  "The members that have their data, and are not being changed."
  [test]
  (gdb/nodes-where test (complement :out?)))

(defn- running-members
  "Only these are removed or wiped. A node that is out is not restarted, so the
  failed removal of a dead node could leave the cluster without a majority."
  [test]
  (gdb/nodes-where test #(and (:up? %) (not (:out? %)))))

(defn- outsiders
  [test]
  (gdb/nodes-where test #(and (:out? %) (not (:change %)))))

(defn- changing
  "The node with an unfinished change of this kind, or nil."
  [test change]
  (first (gdb/nodes-where test #(= change (:change %)))))

(defn- skip!
  [detail]
  (throw (ex-info detail {:reason :skipped})))

(defn- choose
  "`preferred` if it is eligible, or else the next node that is."
  [test preferred eligible]
  (let [[before after] (split-with (partial not= preferred) (:nodes test))]
    (or (some (set eligible) (concat after before))
        (skip! "no node is eligible"))))

(defn- await-settled!
  "Skips the step unless every change is finished, and every member votes. If that is
  known already, it needs no leader, so that the step's own command meets the fault."
  [test seconds]
  (when-let [node (first (gdb/nodes-where test :change))]
    (skip! (str "the change of " node " is not finished")))
  (when-not (every? #(:voter-id (gdb/state test %)) (members test))
    (try
      (doseq [[node id] (cluster/await-voters! test (members test) seconds)]
        (gdb/set-state! test node :voter-id id))
      (catch clojure.lang.ExceptionInfo e
        (skip! (remote/error-message e))))))

;; Membership operations. Each can be retried after a failure.

(defn- gossipctl!
  "Runs a command until it succeeds, for about `seconds`."
  [test nodes seconds & arguments]
  (let [command (concat ["--timeout" (str (min seconds 5) "s")] arguments)
        label   (str "gossipctl " (str/join " " arguments))]
    (cluster/retry seconds
                   #(let [{:keys [exit output]} (gossipctl/run-to-end! test nodes command)]
                      (when-not (zero? exit)
                        (throw (ex-info (str label ": " (str/trim output))
                                        {:reason :refused})))))))

(defn- start-member!
  [test node]
  (c/with-node test node
    (db/start! (:db test) test node))
  (gdb/set-state! test node :change nil, :out? false, :removed? false, :voter-id nil))

(defn- add!
  [test node seconds]
  (gdb/set-state! test node :change :add, :joined? true)
  (gossipctl! test (members test) seconds "add" node (connection/endpoint test node))
  (start-member! test node))

(defn- remove!
  [test node seconds]
  (c/with-node test node
    (gdb/check-alive! test node)
    ;; A node exits by itself once it is removed.
    (gdb/set-state! test node :change :remove, :out? true, :up? false)
    (gossipctl! test (conj (members test) node) seconds "remove" node)
    (db/kill! (:db test) test node)
    (gdb/wipe! test node)
    (gdb/set-state! test node :change nil, :removed? true)))

(defn- record-serving!
  [test node]
  (gdb/record-death! test node "it serves although its data was deleted"))

(defn- start-before-replacement!
  "The founder has no --join, and must wait. Any other node may exit instead, so it
  is stopped again. Neither may serve."
  [test node start]
  (if (:joined? (gdb/state test node))
    (when (= :serves (gdb/start-once! test node 2))
      (record-serving! test node))
    (do (when-let [shape ({:deaf :deaf, :isolated :isolate} start)]
          (partition/add-filters! test chain (partition/links [shape node] (:nodes test)) :drop))
        (db/start! (:db test) test node)
        (gdb/set-state! test node :waiting? true))))

(defn- wipe!
  [test node start]
  (gdb/set-state! test node :change :replace, :out? true)
  (c/with-node test node
    (db/kill! (:db test) test node)
    (gdb/wipe! test node)
    (when-not (= :after-replace start)
      (start-before-replacement! test node start))))

(defn- reconnect!
  [_ _]
  (partition/clear-chain! chain))

(defn- require-replaceable!
  "A wiped node that serves has failed the run. It cannot be replaced, and waiting
  for that would only delay the verdict."
  [test node]
  (when (and (:waiting? (gdb/state test node)) (cluster/serves? test node))
    (record-serving! test node))
  (gdb/set-state! test node :waiting? false)
  (when (:died? (gdb/state test node))
    (throw (ex-info (str node " has failed") {}))))

(defn- replace!
  [test node seconds]
  (require-replaceable! test node)
  (c/on-nodes test reconnect!)
  (let [others  (members test)
        lost-id (:voter-id (gdb/state test node))]
    ;; A command that timed out may have succeeded. It is then refused if the node runs.
    (cluster/retry seconds
                   #(when (contains? #{nil lost-id} (cluster/node-id test others node seconds))
                      (gossipctl! test others (min seconds 2) "replace" node))))
  ;; The founder is still waiting without --join.
  (when-not (:joined? (gdb/state test node))
    (c/with-node test node
      (db/kill! (:db test) test node))
    (gdb/set-state! test node :joined? true))
  (start-member! test node))

;; Steps

(defn- change-until
  "Calls `(change! test node seconds)` for an unfinished change of this kind, and then
  for each node that `(next-node)` returns, until `(done?)`."
  [test op {:keys [change change! done? next-node]}]
  (let [seconds (step/timeout-s op)
        begun   (volatile! [])
        begin!  (fn [node]
                  (vswap! begun conj node)
                  (change! test node seconds))
        result  (step/attempt op (fn []
                                   (some-> (changing test change) begin!)
                                   (while (not (done?))
                                     (await-settled! test seconds)
                                     (begin! (next-node)))
                                   (when (empty? @begun)
                                     (step/no-effect! "there was nothing to change"))))]
    (cond-> (assoc result :value @begun)
      ;; The checkers ignore a skipped step, but this one has changed a node.
      (and (seq @begun) (= :skipped (first (:error result))))
      (dissoc :error))))

(defn- add-step!
  [test {{size :size, preferred :first} :value, :as op}]
  (change-until test op {:change    :add
                         :change!   add!
                         :done?     #(<= size (count (members test)))
                         :next-node #(choose test preferred (outsiders test))}))

(defn- remove-step!
  [test {{size :size, preferred :first} :value, :as op}]
  (change-until test op {:change    :remove
                         :change!   remove!
                         :done?     #(<= (count (members test)) size)
                         :next-node #(choose test preferred (running-members test))}))

(defn- replace-step!
  [test op]
  (change-until test op {:change :replace, :change! replace!, :done? (constantly true)}))

(defn- wipe-step!
  [test {{preferred :first, start :start} :value, :as op}]
  (await-settled! test (step/timeout-s op))
  (when (< (count (members test)) min-voters-to-wipe)
    (skip! "the other voters would be no majority"))
  (let [node (choose test preferred (running-members test))]
    (step/attempt (assoc op :value [node])
                  (fn []
                    (wipe! test node start)
                    nil))))

(defn- finish!
  "Finishes the open change, and adds all other nodes."
  [test seconds]
  (doseq [[change change!] {:add add!, :remove remove!, :replace replace!}]
    (when-let [node (changing test change)]
      (change! test node seconds)))
  (doseq [node (outsiders test)]
    (cluster/await-voters! test (members test) seconds)
    (add! test node seconds)))

;; The rest of the run

(defn- planned?
  [{:keys [schedule]}]
  (boolean (some (comp #{:add-node} :f) schedule)))

(defn founding-op
  "Tells the checkers which nodes are no members at first. It is nil in other runs."
  [opts]
  (when (planned? opts)
    {:type :info, :f :found-alone, :value (vec (rest (:nodes opts)))}))

(def ^:private steps
  {:found-alone  (constantly nil)
   :add-node     add-step!
   :remove-node  remove-step!
   :wipe-node    wipe-step!
   :replace-node replace-step!})

(defn aim-at-member
  "The value for another nemesis's step. If it names only nodes outside the cluster,
  it would have no effect, so the next member takes the place of the first."
  [test f value]
  (let [named (filter (set (:nodes test)) (tree-seq coll? seq value))]
    (if (and (planned? test) (not (steps f)) (seq named) (every? (set (outsiders test)) named))
      (walk/postwalk-replace {(first named) (choose test (first named) (members test))} value)
      value)))

(defn- setup-node!
  [{[founder] :nodes, :as test} node]
  (if (= founder node)
    (gdb/set-state! test node :peers [founder])
    (gdb/set-state! test node :out? true, :removed? true))
  nil)

(defn package
  [opts]
  (cond-> {:steps         steps
           :teardown-node reconnect!
           :perf          #{(faults/plot-style :remove-node "#A0E9B4")
                            (faults/plot-style :wipe-node "#E9A0D8")}}
    (planned? opts) (assoc :setup-node setup-node!, :heal-node reconnect!, :heal-cluster finish!)))
