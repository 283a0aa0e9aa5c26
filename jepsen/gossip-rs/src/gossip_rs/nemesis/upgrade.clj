(ns gossip-rs.nemesis.upgrade
  "Restarts nodes on their data with the newer or the older build."
  (:require
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.membership :as membership]
   [gossip-rs.nemesis.step :as step]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(defn- change-build!
  "A node that is down gets the build at its next start."
  [test {:keys [value degraded?]} old?]
  (doseq [node value]
    (gdb/set-state! test node :old? old?)
    (when (:up? (gdb/state test node))
      (c/with-node test node
        (gdb/terminate! test node)
        (db/start! (:db test) test node))
      (when-not degraded?
        (cluster/await-serving! test [node] 30)))))

(defn- invoke!
  [test op]
  (step/attempt op
                (fn []
                  ;; While the last old node is out, the cluster could raise its
                  ;; level, which would prevent the rollback.
                  (when (= :upgrade (:f op))
                    (membership/require-all-members! test op))
                  (change-build! test op (= :downgrade (:f op))))))

(defn package
  [_]
  {:fs           #{:upgrade :downgrade}
   :invoke       invoke!
   :heal-cluster (fn [test _]
                   (change-build! test {:value (gdb/nodes-where test :old?)} false))
   :perf         #{(faults/plot-style :upgrade "#B8E9A0")}})
