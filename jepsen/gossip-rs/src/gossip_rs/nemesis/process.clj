(ns gossip-rs.nemesis.process
  "Kills, pauses and powers off nodes, together with the workers on them."
  (:require
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.disk :as disk]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.step :as step]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(defn- kill!
  [test nodes]
  (step/on-nodes! test nodes (partial db/kill! (:db test))))

(defn- start!
  "Starts the members that are down. :followers omits the leader of the last power loss."
  [last-leader test op]
  (let [except  (when (= :followers (:value op)) @last-leader)
        members (remove #{except} (gdb/nodes-where test (complement :out?)))
        started (when (seq members)
                  (c/on-nodes test members (partial db/start! (:db test))))]
    {:value (filterv #(get started %) members)}))

(defn- pause-node!
  [test node]
  (db/pause! (:db test) test node)
  (cluster/retry 0.5 #(when-not (gdb/stopped?)
                        (step/no-effect! (str node " did not stop")))))

(defn- pause!
  [test nodes]
  (step/on-nodes! test nodes pause-node!))

(defn- resume!
  [test _]
  (step/on-nodes! test (:nodes test) (partial db/resume! (:db test))))

(defn- lose-power!
  "Pausing takes a single command, so the nodes stop at nearly the same moment."
  [last-leader test nodes]
  (reset! last-leader (cluster/leader test))
  (step/on-nodes! test nodes (partial db/pause! (:db test)))
  (step/on-nodes! test nodes
                  (fn [test node]
                    (db/kill! (:db test) test node)
                    (disk/lose-power!))))

(defn- heal-node!
  [test node]
  (db/resume! (:db test) test node)
  (when-not (:out? (gdb/state test node))
    (db/start! (:db test) test node)))

(defn package
  [_]
  (let [last-leader (atom nil)]
    {:steps     {:kill       (partial step/on-running-nodes kill!)
                 :power-loss (partial step/on-running-nodes (partial lose-power! last-leader))
                 :start      (partial start! last-leader)
                 :pause      (partial step/on-running-nodes pause!)
                 :resume     resume!}
     :heal-node heal-node!
     :perf      #{(faults/plot-style :kill "#E9C3A0")
                  (faults/plot-style :pause "#A0C8E9")}}))
