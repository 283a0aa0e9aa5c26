(ns gossip-rs.nemesis.upgrade
  "Restarts nodes on their data with the newer or the older build."
  (:require
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.membership :as membership]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(defn- change-build!
  "A node that is down gets the build at its next start."
  [old? test {:keys [value degraded?]}]
  (doseq [node value]
    (gdb/set-state! test node :old? old?)
    (when (:up? (gdb/state test node))
      (c/with-node test node
        (gdb/terminate! test node)
        (db/start! (:db test) test node))
      (when-not degraded?
        (cluster/await-serving! test [node] 30)))))

(defn- upgrade!
  "While the last old node is out, the cluster could raise its level, which would
  prevent the rollback."
  [test op]
  (membership/require-all-members! test op)
  (change-build! false test op))

(defn package
  [_]
  {:steps        {:upgrade upgrade!, :downgrade (partial change-build! true)}
   :heal-cluster (fn [test _]
                   (change-build! false test {:value (gdb/nodes-where test :old?)}))
   :perf         #{(faults/plot-style :upgrade "#B8E9A0")}})
