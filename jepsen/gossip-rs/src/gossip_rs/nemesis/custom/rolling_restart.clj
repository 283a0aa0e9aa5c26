(ns gossip-rs.nemesis.custom.rolling-restart
  "Restarts one node after another with SIGTERM, as an operator would."
  (:require
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(defn- restart!
  [test {:keys [nodes]}]
  (doseq [node nodes]
    (c/with-node test node
      (gdb/terminate! test node)
      (db/start! (:db test) test node)))
  (cluster/await-serving! test nodes 30))

(defn package
  [_opts]
  {:effects #{:restarts-node}
   :invoke  restart!})
