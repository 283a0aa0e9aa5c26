(ns gossip-rs.nemesis.membership
  "Removes nodes from the cluster, and adds them again without data. If another
  fault interrupts a change, the next :grow finishes it."
  (:require
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(defn- remove!
  [test node seconds]
  (c/with-node test node
    (gdb/check-alive! test node)
    ;; A node exits by itself once it is removed.
    (gdb/set-state! test node :out? true, :up? false)
    (cluster/remove-node! test node seconds)
    (db/kill! (:db test) test node)
    (gdb/wipe! test node)
    (gdb/set-state! test node :removed? true, :damaged? false)))

(defn- add!
  [test node seconds]
  (when-not (:removed? (gdb/state test node))
    (remove! test node seconds))
  (cluster/add-node! test node seconds)
  (gdb/set-state! test node :joined? true)
  (c/with-node test node
    (db/start! (:db test) test node))
  (gdb/set-state! test node :out? false, :removed? false))

(defn- restore-members!
  "Adds every removed node, and waits until all nodes vote."
  [test seconds]
  (run! #(add! test % seconds) (gdb/nodes-where test :out?))
  (cluster/await-voters! test (:nodes test) seconds))

(defn require-all-members!
  "Skips a step unless every node votes. Losing one more node's data could
  otherwise destroy the majority."
  [test op]
  (try
    (restore-members! test (step/timeout-s op))
    (catch clojure.lang.ExceptionInfo e
      (throw (ex-info (remote/error-message e) {:reason :skipped} e)))))

(defn- change-each
  [test op nodes change!]
  (step/attempt (assoc op :value nodes)
                (fn []
                  (run! #(change! test % (step/timeout-s op)) nodes))))

(defn- grow!
  [test op]
  (change-each test op (gdb/nodes-where test :out?) add!))

(defn- shrink!
  [test {:keys [value], :as op}]
  (if (= :damaged value)
    (change-each test op (gdb/nodes-where test :damaged?) remove!)
    (do (require-all-members! test op)
        (change-each test op value remove!))))

(defn package
  [_]
  {:steps        {:shrink shrink!, :grow grow!}
   :heal-cluster restore-members!
   :perf         #{(faults/plot-style :shrink "#A0E9DB")}})
