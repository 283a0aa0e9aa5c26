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
  "Starts the members that are down, other than `except`."
  [test except]
  (let [members (remove #{except} (gdb/nodes-where test (complement :out?)))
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
  [test]
  (step/on-nodes! test (:nodes test) (partial db/resume! (:db test))))

(defn- lose-power!
  "Pausing takes a single command, so the nodes stop at nearly the same moment."
  [test nodes]
  (step/on-nodes! test nodes (partial db/pause! (:db test)))
  (step/on-nodes! test nodes
                  (fn [test node]
                    (db/kill! (:db test) test node)
                    (disk/lose-power!))))

;; `last-leader` is an atom with the leader at the last power loss. The step
;; `:start :followers` leaves it down.
(defn- invoke!
  [last-leader test op]
  (case (:f op)
    :kill       (step/on-running-nodes test op (partial kill! test))
    :power-loss (step/on-running-nodes test op
                                       (fn [nodes]
                                         (reset! last-leader (cluster/leader test))
                                         (lose-power! test nodes)))
    :start      (step/attempt op #(start! test (when (= :followers (:value op))
                                                 @last-leader)))
    :pause      (step/on-running-nodes test op (partial pause! test))
    :resume     (step/attempt op #(resume! test))))

(defn- heal-node!
  [test node]
  (db/resume! (:db test) test node)
  (when-not (:out? (gdb/state test node))
    (db/start! (:db test) test node)))

(defn package
  [_]
  {:fs        #{:kill :power-loss :start :pause :resume}
   :invoke    (partial invoke! (atom nil))
   :heal-node heal-node!
   :perf      #{(faults/plot-style :kill "#E9C3A0")
                (faults/plot-style :pause "#A0C8E9")}})
