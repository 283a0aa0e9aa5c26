(ns gossip-rs.nemesis
  "Carries the schedule out on real nodes. Each step's completion names what was hit; one that was not done, or met nothing, has an `:error`, and the
  judge counts those that took hold."
  (:require [clojure.string :as str]
            [clojure.tools.logging :refer [warn]]
            [gossip-rs.client :as client]
            [gossip-rs.db :as gdb]
            [gossip-rs.disk :as disk]
            [gossip-rs.grpc :as grpc]
            [gossip-rs.membership :as membership]
            [gossip-rs.remote :as remote]
            [gossip-rs.scan :as scan]
            [gossip-rs.verify :as verify]
            [jepsen.control :as c]
            [jepsen.db :as db]
            [jepsen.nemesis :as nemesis]
            [jepsen.store :as store]
            [jepsen.util :as util])
  (:import (java.net InetAddress)))

(defn- miss! [reason detail] (throw (ex-info detail {:error [reason detail]})))

(defn- on "Runs f of test and node on each of these nodes." [test nodes f] (when (seq nodes) (c/on-nodes test nodes f)))

;; Whom and what a step means

(defn concrete
  "A step's value with `[:leader \"n2\"]` replaced: by the result of `leader`, or else n2."
  [value leader]
  (cond (and (vector? value) (= :leader (first value))) (or (leader) (second value))
        (vector? value) (mapv #(concrete % leader) value)
        (map? value)    (into (empty value) (for [[k v] value] [(concrete k leader) (concrete v leader)]))
        :else           value))

(defn links
  "The links [from to] that a cut stops."
  [[shape who] nodes]
  (let [side  (set (if (= :halves shape) who (take-nth 2 (remove #{who} nodes))))
        apart (fn [from to] (not= (contains? side from) (contains? side to)))
        cut?  (case shape
                :halves  apart
                :isolate (fn [from to] (or (= who from) (= who to)))
                :deaf    (fn [_ to] (= who to))
                :mute    (fn [from _] (= who from))
                ; The node sees both sides, which do not see each other.
                :bridge  (fn [from to] (and (not= who from) (not= who to) (apart from to))))]
    (vec (for [from nodes, to nodes, :when (and (not= from to) (cut? from to))] [from to]))))

(defn rule
  "The iptables rule for packets from an address.

  Dropping all packets of one direction stalls TCP in both, because the
  acknowledgements are lost. So a `one-way?` rule matches only the connections
  that the sender opened, which carry all of its messages.

  Containers have no netem: a slow link is a lossy one here, and TCP turns the
  loss into delay."
  [address how one-way?]
  (let [kind (if (vector? how) (first how) how)]
    (concat ["-A" "INPUT" "-s" address]
            (cond one-way?       ["-p" "tcp" "--dport" (str client/port)]
                  (= :tear kind) ["-p" "tcp"])
            (case kind
              :drop              ["-j" "DROP"]
              :tear              ["-j" "REJECT" "--reject-with" "tcp-reset"]
              (:delay :throttle) ["-m" "statistic" "--mode" "random" "--probability" "0.2" "-j" "DROP"])
            ["-w"])))

(defn packets
  "How many packets the filters met, by what iptables lists."
  [listing]
  (transduce (keep #(some-> (re-find #"^\s*(\d+)\s+\d+\s+(?:DROP|REJECT)\b" %) second parse-long)) + (str/split-lines listing)))

(defn- cut!
  [test {:keys [cut how]}]
  (let [cut-off (links cut (:nodes test))
        ip      #(.getHostAddress (InetAddress/getByName (client/address test %)))]
    (reset! (:partitioned? test) true)
    (on test (distinct (map second cut-off))
        (fn [_ node]
          (c/su (doseq [[from to] cut-off
                        :when (= node to)]
                  (apply c/exec :iptables (rule (ip from) how (not-any? #{[to from]} cut-off)))))))
    {:shape cut, :how how, :cut cut-off}))

(defn- mend!
  "Takes all packet filters away. Gives how many packets they met."
  [test]
  (reset! (:partitioned? test) false)
  (reduce + (vals (on test (:nodes test) (fn [_ _] (c/su (let [met (packets (c/exec :iptables :-L "INPUT" :-v :-n :-x :-w))]
                                                             (gdb/flush-filters!)
                                                             met)))))))

;; Members

(defn- disturbed?
  "Whether a partition is active, or a member is killed or paused."
  [test]
  (or @(:partitioned? test)
      (some (fn [node]
              (and (not (gdb/is? test node :out?))
                   (or (gdb/is? test node :paused?)
                       (not (gdb/is? test node :up?)))))
            (:nodes test))))

(defn- timeout-s
  "How long a step waits for the cluster. During another fault, waiting delays the
  step that would end that fault."
  [test]
  (if (disturbed? test) 2 30))

(defn- await-all-members!
  "Finishes an earlier replacement and waits until every node votes. Otherwise the
  step is skipped, because it could destroy the majority."
  [test]
  (try (membership/grow! test (timeout-s test))
       (membership/await-voters! test (timeout-s test))
       (catch clojure.lang.ExceptionInfo e
         (miss! :skipped (remote/in-words e)))))

(defn- shrink!
  [test nodes]
  (doseq [node nodes]
    (membership/shrink! test node (timeout-s test)))
  nodes)

;; Processes, disks, clocks

(defn- start-all!
  "Starts the members that are down, other than `except`."
  [test except]
  (let [down (on test (remove #(or (= except %) (gdb/is? test % :out?)) (:nodes test)) (fn [_ _] (c/su (not (gdb/running?)))))]
    (vec (keys (on test (filter down (:nodes test)) #(db/start! (:db test) %1 %2))))))

(defn- pause!
  "Pauses those of these nodes that run. An overlapping fault may have stopped the
  others."
  [test nodes]
  (let [running (filterv #(gdb/is? test % :up?) nodes)]
    (when (empty? running)
      (miss! :no-effect "its targets were down"))
    (doseq [[node stopped?] (on test running (fn [test node]
                                               (db/pause! (:db test) test node)
                                               (Thread/sleep 20)
                                               (c/su (gdb/stopped?))))]
      (when-not stopped?
        (miss! :no-effect (str node " was never seen stopped"))))
    running))

(defn- change-build!
  "Restarts each node on its data with the other build. A node that is down gets
  that build at its next start."
  [test nodes old?]
  (doseq [node nodes]
    (gdb/mark! test node :old? old?)
    (when (gdb/is? test node :up?)
      (on test [node] (fn [test node]
                        (gdb/end! test node "TERM")
                        (db/start! (:db test) test node)))
      (when-not (disturbed? test)
        (gdb/await-serving! test [node] 30))))
  nodes)

(def ^:private damaged-code "With this a node ends that cannot trust its disk." 3)

(defn- damage!
  "Kills a node, damages its disk and starts it. It must not serve if live data
  was damaged. In any case it leaves the group."
  [test {:keys [node how]}]
  (let [{:keys [what live? outcome]}
        (c/with-node test node
          (db/kill! (:db test) test node)
          (gdb/mark! test node :damaged? true, :out? true)
          (c/su (assoc (disk/damage! how) :outcome (gdb/restart-damaged! test node))))
        failure (cond (= :serves outcome)
                      (when live? (str "it serves although " what))

                      (and outcome (not= damaged-code outcome))
                      (str what "; it ended with " outcome " instead of " damaged-code))]
    (cond failure                (gdb/note-death! test {:node node, :last-line failure})
          (not (int? outcome))   (miss! :no-effect (str what ", and " node " ran on")))
    {:node node, :what what}))

(defn- lose-power!
  "Kills those of these nodes that run, and discards what they have not synced."
  [test nodes]
  (let [running (filterv #(gdb/is? test % :up?) nodes)]
    (when (empty? running)
      (miss! :no-effect "its targets were down"))
    (reset! (:last-leader test) (gdb/leader test))
    ; One command stops them all at nearly the same moment; a kill takes several.
    (on test running (partial db/pause! (:db test)))
    (on test running (fn [test node]
                       (db/kill! (:db test) test node)
                       (c/su (disk/lose-power!))))
    running))

(defn- delay-syncs!
  [test {:keys [nodes ms]}]
  (let [nodes (case nodes
                :all       (:nodes test)
                :followers (filterv (partial not= (gdb/leader test)) (:nodes test))
                [nodes])]
    (on test nodes (fn [_ _] (c/su (disk/delay-syncs! ms))))
    {:nodes nodes, :ms ms}))

(def ^:private true-time {:wall-ms 0, :rate-ppm 1000000})

(defn- skew!
  "Bends clocks, and waits until some node's log says that it read them. Nodes that stand still do so later."
  [test skews]
  (let [readings #(on test (keys skews) (fn [_ _] (c/su (gdb/clock-readings))))
        before   (readings)]
    (on test (keys skews) (fn [_ node] (c/su (gdb/set-clock! (skews node)))))
    (membership/retry-for 2 #(when-not (some (fn [[node n]] (< (before node) n)) (readings))
                               (miss! :no-effect "no node said in its log that it read its clock control")))
    skews))

;; Healing

(defn- heal!
  "Ends every fault, and brings every node back. Reports the steps that failed, and the nodes that may still have faults."
  [test]
  (reset! (:stopped test) {})
  (reset! (:client-faults test) {})
  (reset! (:partitioned? test) false)
  (let [nodes    (:nodes test)
        attempt  (fn [what f] (try (f) nil (catch Exception e (warn "healing" what "failed:" (remote/in-words e)) [what (remote/in-words e)])))
        mended   (on test nodes (fn [test node] (attempt node #(do (c/su (gdb/flush-filters!) (gdb/set-clock! true-time)
                                                                         (when (:records-syncs? test) (disk/delay-syncs! 0)))
                                                                   (db/resume! (:db test) test node)
                                                                   (when-not (gdb/is? test node :out?) (db/start! (:db test) test node))))))
        unmended (filterv mended nodes)
        ; After a crash the run has failed, and the node may not return.
        seconds  (if @(:node-died? test) 10 60)
        served   (or (attempt "members" #(membership/grow! test seconds))
                     (attempt "serving" #(gdb/await-serving! test nodes seconds))
                     (attempt "members" #(membership/await-voters! test seconds))
                     (attempt "upgrade" #(change-build! test (gdb/which test :old?) false)))
        failed   (remove nil? (cons served (vals mended)))]
    (reset! (:given-up? test) (boolean (and served @(:node-died? test))))
    (cond-> {:value {:unmended (if (and served (seq unmended)) (vec nodes) unmended)}
             ; When the history's zero was, for the nodes' logs.
             :zero-ms (- (System/currentTimeMillis) (quot (util/relative-time-nanos) 1000000))}
      (seq failed) (assoc :error [(if (seq unmended) :heal-failed :not-serving) (str/join "; " (map #(str/join ": " %) failed))]))))

(defn- offsets "For the clock plot, in seconds." [test skews]
  {:clock-offsets (into {} (for [node (:nodes test)] [node (/ (get-in skews [node :wall-ms] 0) 1000.0)]))})

(defn- act!
  "Does a step. Gives what its completion tells beside the plan."
  [test {:keys [f value]}]
  (let [longest-ms (+ 500 (* 2 (:lease-ms test)))
        everywhere #(on test (:nodes test) %)]
    (case f
      :start-partition    {:value (cut! test value)}
      :stop-partition     (when (zero? (mend! test)) (miss! :no-effect "no filter met a packet"))
      :kill               (let [alive (filterv (on test value (fn [_ _] (c/su (gdb/running?)))) value)]
                            (when (empty? alive) (miss! :no-effect "nothing was there to be killed"))
                            (on test alive #(db/kill! (:db test) %1 %2))
                            {:value alive})
      :start              {:value (start-all! test (when (= :followers value) @(:last-leader test)))}
      :power-loss         {:value (lose-power! test value)}
      :slow-sync          {:value (delay-syncs! test value)}
      :reset-sync         (do (delay-syncs! test {:nodes :all, :ms 0}) nil)
      :pause              (if (map? value)
                            (do (client/stop-workers! test (:workers value) longest-ms) nil)
                            {:value (pause! test value)})
      :resume             (if (map? value)
                            (do (reset! (:stopped test) {}) nil)
                            (do (everywhere #(db/resume! (:db test) %1 %2)) nil))
      :skew               (do (skew! test value) (offsets test value))
      :reset-clock        (do (everywhere (fn [_ _] (c/su (gdb/set-clock! true-time)))) (offsets test {}))
      :damage-disk        {:value (damage! test value)}
      :shrink             {:value (shrink! test (if (= :damaged value)
                                                  (gdb/which test :damaged?)
                                                  value))}
      :grow               {:value (membership/grow! test (timeout-s test))}
      (:upgrade
       :downgrade)        {:value (change-build! test value (= :downgrade f))}
      :start-client-fault (do (reset! (:spoiled test) 0)
                              (swap! (:client-faults test) assoc (:node value) (:how value))
                              nil)
      :stop-client-fault  (do (reset! (:client-faults test) {})
                              (when (zero? @(:spoiled test)) (miss! :no-effect "no client met the fault")))
      :strand-page        {:value (or (not-empty (scan/stranded test)) (miss! :no-effect "no page was stored under a lease that was lost before it counted"))}
      :heal               (heal! test))))

(defn- needs-all-members?
  "Whether a step destroys a node's data, or could let the cluster raise its level
  while the last old node is out."
  [{:keys [f value]}]
  (and (#{:shrink :damage-disk :upgrade} f)
       (not= :damaged value)))

(defrecord Nemesis []
  nemesis/Nemesis
  ; The nemesis lives exactly as long as the deadlines that starvation could explain.
  (setup! [this test]
    (assoc this :stop-monitor! (verify/start-monitor! (store/path! test))))

  (invoke! [_ test op]
    (try (when (needs-all-members? op)
           (await-all-members! test))
         (let [leader (memoize #(gdb/leader test))
               op     (update op :value concrete leader)
               op     (cond-> op (#{:kill :pause :power-loss} (:f op)) (update :value #(if (vector? %) (vec (distinct %)) %)))]
           (merge op (act! test op)))
         (catch Exception e
           (let [error (or (:error (ex-data e))
                           [(if (= ::grpc/error (:type (ex-data e))) :refused :failed) (remote/in-words e)])]
             (if (ex-data e)
               (warn (:f op) "was not done:" (second error))
               (warn e (:f op) "was not done"))
             (assoc op :error error)))))

  (teardown! [this _]
    (when-let [stop! (:stop-monitor! this)]
      (stop!))))
