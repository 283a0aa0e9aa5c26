(ns gossip-rs.nemesis.heal
  "Ends every fault after the load, and waits until every node serves.

  The completion's value lists the nodes that may still have a fault, because a
  command failed there. Such a run is unknown. If all faults have ended and the
  cluster still does not serve, that is a violation."
  (:require
   [clojure.string :as str]
   [clojure.tools.logging :refer [warn]]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as db]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c]
   [jepsen.util :as util]))

(defn op
  "Until it completes, every node counts as faulty."
  [nodes]
  {:type :info, :f :heal, :value {:unmended (vec nodes)}})

(defn- error-of
  "Calls `f`, and returns nil or its error. A failure of SSH is thrown, and ends the run."
  [f]
  (try
    (f)
    nil
    (catch Exception e
      (when (remote/connection-error? e)
        (throw e))
      (warn "healing failed:" (remote/error-message e))
      (remote/error-message e))))

(defn- heal-nodes!
  "Returns {node error} for the nodes on which a command failed."
  [packages test]
  (->> (c/with-all-nodes test
         (error-of #(doseq [heal-node! (keep :heal-node packages)]
                      (heal-node! test c/*host*))))
       (filter val)
       (into (sorted-map))))

(defn- heal-cluster!
  "Returns an error if the cluster does not recover within `seconds`."
  [packages test seconds]
  (error-of (fn []
              (run! #(% test seconds) (keep :heal-cluster packages))
              (cluster/await-serving! test (:nodes test) seconds))))

(defn zero-ms
  "The wall clock at the history's time 0."
  []
  (- (System/currentTimeMillis) (quot (util/relative-time-nanos) 1000000)))

(defn- heal!
  [packages test op]
  (let [node-errors   (heal-nodes! packages test)
        ;; After a death the run has failed anyway, and the node may never return.
        died?         (seq (db/nodes-where test :died?))
        cluster-error (heal-cluster! packages test (if died? 10 60))
        errors        (remove nil? (cons cluster-error (vals node-errors)))
        faulty        (if (and cluster-error (seq node-errors))
                        (:nodes test)
                        (keys node-errors))]
    (cond-> (assoc op :value {:unmended (vec faulty)}, :zero-ms (zero-ms))
      (seq errors)
      (assoc :error [(if (seq faulty) :heal-failed :not-serving)
                     (str/join "; " errors)])

      ;; Every further request would only time out.
      (and died? cluster-error)
      (assoc :abort? true))))

(defn package
  "Heals the faults of these packages."
  [packages]
  {:steps {:heal (partial heal! packages)}})
