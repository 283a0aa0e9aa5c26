(ns gossip-rs.part.watch
  "Watches the main run at each node in turn. `gossip-rs.checker.watch` checks
  the recorded events."
  (:require
   [gossip-rs.checker.watch :as watch]
   [gossip-rs.client :as client]
   [gossip-rs.client.api :as api]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.part :as part]
   [gossip-rs.part.leases :as leases]
   [jepsen.generator :as gen]))

(def ^:private request
  {:tenant api/tenant, :run leases/run})

(defn- event
  [{:keys [run read]}]
  {:applied    (:applied-index read)
   :changed-at (:changed-at run)
   :done       (:done (:counts run))})

(defn- receive
  "Adds events until `done?` holds for them, or for `ms` milliseconds."
  [events stream ms done?]
  (let [deadline (+ (System/currentTimeMillis) ms)]
    (loop [events events]
      (let [remaining (- deadline (System/currentTimeMillis))
            message   (when (and (pos? remaining) (not (done? events)))
                        (grpc/receive stream remaining))]
        (cond
          (nil? message)   events
          (= :end message) (throw (grpc/error :stream-ended "the watch ended"))
          :else            (recur (conj events (event message))))))))

(defn- watch
  "Collects events for half a second. It then reads the node's own state, and
  waits for the stream to reach that state. A second read shows that the node
  was still running at the end of the wait."
  [conn node]
  (with-open [stream (connection/stream conn node "RunService/WatchRun" request)]
    (let [read     #(event (connection/call conn node "RunService/GetRun"
                                            (assoc request :consistency :stale)
                                            1000))
          events   (receive [] stream 500 (constantly false))
          expected (:changed-at (read))
          reached? #(<= expected (:changed-at (peek %) -1))
          events   (receive events stream 3000 reached?)]
      (when-not (reached? events)
        (read))
      {:events   (receive events stream 1000 reached?)
       :expected expected})))

(defn part
  [{:keys [nodes]}]
  {:generator (gen/delay 1 (for [node (cycle nodes)]
                             {:f :watch, :value {:run leases/run, :node node}}))
   :handlers  {:watch (client/read-handler #(watch %1 (:node %2)))}
   :checkers  {:watches (part/checker watch/check)}})
