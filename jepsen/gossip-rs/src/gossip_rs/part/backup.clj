(ns gossip-rs.part.backup
  "Takes linearizable backups from each node in turn. As the run's last step, it
  replaces the whole cluster with one that is restored from a backup.
  `gossip-rs.checker.backup` checks the results."
  (:require
   [clojure.java.io :as io]
   [gossip-rs.checker.backup :as backup]
   [gossip-rs.client :as client]
   [gossip-rs.client.api :as api]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as db]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.grpc.message :as message]
   [gossip-rs.node :as node]
   [gossip-rs.part :as part]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.random :as random]
   [gossip-rs.schedule :as schedule]
   [jepsen.generator :as gen]
   [jepsen.store :as store])
  (:import
   (java.io ByteArrayOutputStream)))

(defn- download
  ^bytes [conn node]
  (with-open [stream (connection/stream conn node "ClusterService/Backup" {})]
    (let [out (ByteArrayOutputStream.)]
      (loop []
        (let [message (grpc/receive stream 3000)]
          (case message
            nil  (throw (grpc/error :timeout "the backup timed out"))
            :end (.toByteArray out)
            (do (.writeBytes out (message/hex->bytes (:piece message)))
                (recur))))))))

(defn- take-backup
  [conn {:keys [node]}]
  (or (backup/inspect (download conn node))
      ;; A node that stops ends the stream early. No program accepts the result.
      (throw (grpc/error :stream-ended "the backup is incomplete"))))

(defn- accepted?
  "Whether a request under a lease succeeds, or else finds the lease lost."
  [{:keys [lease-lost]} request]
  (try
    (request)
    true
    (catch clojure.lang.ExceptionInfo e
      (if (lease-lost (:reason (ex-data e)))
        false
        (throw e)))))

(defn- restore-flags
  "A leader whose clock is ahead raises the fences above the true time. The
  manual then asks for --times."
  [test]
  (when (some #(= :skew (:f %)) (schedule/steps test))
    [:--times 1]))

(defn- restore!
  "Records a lease from before the backup and one from after it, restores the
  cluster, and tries both there. It uses a tenant of its own, because the
  history does not contain these requests."
  [test _]
  (with-open [conn (connection/open test)]
    (let [rng      (random/rng (:test-seed test) "restore")
          call     (partial connection/call-with-retries conn)
          mutate   (fn [method request]
                     (call method (assoc request
                                         :tenant "restore"
                                         :run "restore"
                                         :op-id (random/op-id rng))))
          acquire  #(mutate "ShardService/Acquire"
                            {:shard "all", :worker "w", :lease-ms 300000})
          release  #(mutate "ShardService/Release" {:lease (:lease %)})
          contents #(->> (api/list-shards call leases/run)
                         (mapv (fn [shard]
                                 (select-keys shard [:shard :parent :range
                                                     :status :cursor]))))
          summary  (fn [grant]
                     {:fence (:fence (:lease grant))
                      :index (:index (:write grant))})
          file     (store/path! test "backup")]
      (mutate "RunService/CreateRun" {})
      (mutate "RunService/RegisterShards"
              {:shards [{:shard "all", :range {}}], :start true})
      (let [early    (acquire)
            expected (contents)
            _        (io/copy (cluster/retry 30 #(download conn (cluster/leader test)))
                              file)
            late     (nth (iterate #(do (release %) (acquire)) early) 16)
            _        (db/restore! test file (restore-flags test))
            found    (contents)
            renewed  (filterv (fn [{:keys [lease]}]
                                (accepted?
                                  test
                                  #(mutate "ShardService/Renew"
                                           {:lease lease, :lease-ms 1000})))
                              [early late])]
        {:differences (backup/differences expected found)
         :compared    (count expected)
         :renewed     (mapv summary renewed)
         :original    (summary late)
         :restored    (when (empty? renewed)
                        (summary (acquire)))}))))

(defn part
  [{:keys [nodes]}]
  {:generator      (gen/delay 1 (for [node (cycle nodes)]
                                  {:f :backup, :value {:node node}}))
   :last-generator {:f :restore, :value {}}
   :handlers       {:backup  (client/read-handler take-backup)
                    :restore (node/handler restore!)}
   :checkers       {:backups (part/checker backup/check)}})
