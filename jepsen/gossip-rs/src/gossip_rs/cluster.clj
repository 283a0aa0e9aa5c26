(ns gossip-rs.cluster
  "Queries and changes the cluster from the control machine. These requests are
  not in the history."
  (:require
   [clojure.string :as str]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.grpc :as grpc]))

(defn retry
  "Calls `f` until it returns. Rethrows its exception after `seconds`."
  [seconds f]
  (let [deadline (+ (System/currentTimeMillis) (* 1000 seconds))]
    (loop []
      (if-let [[result] (try
                          [(f)]
                          (catch clojure.lang.ExceptionInfo e
                            (when (< deadline (System/currentTimeMillis))
                              (throw e))))]
        result
        (do (Thread/sleep 100)
            (recur))))))

(defn- statuses
  "The status of each of these nodes that responds."
  [conn nodes]
  (->> nodes
       (mapv #(future
                (try
                  (connection/call conn % "ClusterService/Status" {} (:timeout-ms conn 1000))
                  (catch clojure.lang.ExceptionInfo e
                    (when-not (grpc/error? e)
                      (throw e))))))
       (keep deref)))

(defn- not-serving
  [conn nodes]
  (remove (set (map :node (filter :ready (statuses conn nodes)))) nodes))

(defn serves?
  [test node]
  (with-open [conn (connection/open test)]
    (empty? (not-serving conn [node]))))

(defn interrupted-during
  "Calls `f`. Returns those of the nodes that meanwhile did not serve, or took more
  than `timeout-ms` to say that they do."
  [test nodes timeout-ms f]
  (with-open [conn (connection/open test)]
    ;; Connects first, so that only responses are timed.
    (dorun (statuses conn nodes))
    (let [done (promise)
          seen (future (loop [seen #{}]
                         (if (deref done 20 false)
                           seen
                           (recur (into seen (not-serving (assoc conn :timeout-ms timeout-ms)
                                                          nodes))))))]
      (try
        (f)
        (finally
          (deliver done true)))
      @seen)))

(defn- not-responding
  [conn nodes]
  (remove (set (map :node (statuses conn nodes))) nodes))

(defn await-serving!
  "If the test is :degraded?, another fault may keep the nodes from serving, so they
  only have to respond. Invariant A2 checks that they serve after that fault.
  The error names the nodes that do not respond, if any: the others may wait for them."
  [test nodes seconds]
  (with-open [conn (connection/open test)]
    (let [late (if (:degraded? test) not-responding not-serving)]
      (retry seconds
             #(when-let [missing (seq (late conn nodes))]
                (let [named (or (seq (not-responding conn missing)) missing)]
                  (throw (ex-info (str (str/join ", " named) " did not serve within " seconds " s")
                                  {}))))))))

(defn init!
  "Founds the cluster of a lone founder, if it waits for that."
  [test node seconds]
  (with-open [conn (connection/open test)]
    (retry seconds
           (fn []
             (let [status (or (first (statuses conn [node]))
                              (throw (ex-info (str node " did not serve within " seconds " s")
                                              {})))]
               ;; A node without data has no id.
               (when (zero? (:node-id status))
                 (connection/call conn node "ClusterService/Init" {} 10000)))))))

(defn- find-leader
  [conn]
  (->> (statuses conn (:nodes conn))
       (filter #(and (:ready %) (= (:node %) (:leader %))))
       (sort-by :term)
       last
       :node))

(defn leader
  "The node that leads in the highest term, or nil."
  [test]
  (with-open [conn (connection/open test)]
    (find-leader conn)))

(defn- with-members
  "Retries `(f call members)`, where `call` sends a request to the leader. Only
  the leader's list of members is up to date."
  [test seconds f]
  (with-open [conn (connection/open test)]
    (retry seconds
           (fn []
             (let [leader (or (find-leader conn)
                              (throw (ex-info "there is no leader"
                                              {:reason :no-leader})))
                   call   #(connection/call conn leader %1 %2 3000)]
               (f call (:members (call "ClusterService/Members" {}))))))))

(defn add-node!
  [test node seconds]
  (with-members test seconds
    (fn [call members]
      (when (not-any? #(= node (:node %)) members)
        (call "ClusterService/AddNode"
              {:node node, :address (connection/endpoint test node)})))))

(defn remove-node!
  [test node seconds]
  (with-members test seconds
    (fn [call members]
      (when (some #(= node (:node %)) members)
        (call "ClusterService/RemoveNode" {:node node})))))

(defn- node-ids
  [members]
  (into {} (map (juxt :node :node-id)) members))

(defn node-id
  "A member's node id according to the leader among `nodes`, or nil if it is no member."
  [test nodes node seconds]
  (with-members (assoc test :nodes nodes) seconds
    (fn [_ members]
      ((node-ids members) node))))

(defn await-voters!
  "Waits until these nodes vote, and returns their node ids. Before that, losing
  another node's data could destroy the majority."
  [test nodes seconds]
  (with-members (assoc test :nodes nodes) seconds
    (fn [_ members]
      (let [voters (node-ids (filter :voter members))]
        (when-let [missing (seq (remove voters nodes))]
          (throw (ex-info (str (str/join ", " missing)
                               " did not vote within " seconds " s")
                          {})))
        voters))))
