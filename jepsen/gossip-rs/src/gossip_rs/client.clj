(ns gossip-rs.client
  "The Jepsen client. It shares no code with the Rust client, and knows only the
  protobuf contract.

  Reads go to the client's own node, and mutations to the last known leader. An
  operation whose value names a :node goes only there. Every other worker sends
  its mutations through the pipeline. A completion records the :node that
  responded or timed out, and the position in the :log."
  (:require
   [gossip-rs.client.api :as api]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.client.pipeline :as pipeline]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.remote :as remote]
   [jepsen.client :as client])
  (:import
   (java.io Closeable)))

(def ^:private timeout-ms
  "How long a node gets to respond, in addition to the time in its queue."
  1000)

(defn- disk-timeout-ms
  "The additional time that every fourth thread waits if the schedule has slow
  disks. Those threads get responses while a majority is slow, and the others still
  leave a silent node quickly. A commit may wait for four syncs."
  [{:keys [schedule]} thread]
  (if (zero? (mod thread 4))
    (->> (filter #(= :slow-disk (:f %)) schedule)
         (map (comp :ms :value))
         (reduce max 0)
         (* 4))
    0))

(defn- failure
  "A mutation has failed only if the error is definite. A transient error on a
  retry says nothing about the earlier tries."
  [conn op {:keys [reason message definite?], :as error}]
  (let [unknown? (and (api/mutations (:f op))
                      (if (:retry? op)
                        (connection/transient? conn error)
                        (not definite?)))
        position (api/error-position error)]
    (cond-> (assoc op
                   :type (if unknown? :info :fail)
                   :error [reason message])
      position (assoc :log position))))

(defn- success
  [op value responses]
  (let [position (api/log-position op responses)]
    (cond-> (assoc op :type :ok, :value (merge (:value op) value))
      position (assoc :log position))))

(defn- complete
  "Returns the completion from `(f)`, or a failure if it throws a gRPC error."
  [conn op f]
  (try
    (f)
    (catch clojure.lang.ExceptionInfo e
      (if (grpc/error? e)
        (failure conn op (ex-data e))
        (throw e)))))

(defn- send-request
  [{:keys [conn pipelines]} test op node method request]
  (let [thread  (mod (:process op) (:concurrency test))
        timeout (+ (:wait-ms op 0)
                   (if (:final? (:value op)) 3000 timeout-ms)
                   (disk-timeout-ms test thread))]
    (if (and (odd? thread) (pipeline/carries? method request))
      (pipeline/call pipelines conn node method request timeout)
      (connection/call conn node method request timeout))))

(defn- invoke-service
  [{:keys [conn home], :as client} test op]
  (let [target    (if (api/reads (:f op)) (atom home) (:leader conn))
        responder (volatile! nil)
        responses (volatile! [])
        call-node (fn [method request node]
                    (vreset! responder node)
                    (-> responses
                        (vswap! conj (send-request client test op node method request))
                        peek))
        call      (fn [method request]
                    (if-let [node (:node (:value op))]
                      (call-node method request node)
                      (connection/follow-redirects
                        conn target (partial call-node method request))))]
    (-> (complete conn op #(success op (api/perform test call op) @responses))
        (assoc :node @responder))))

(defn- invoke-handler
  [handler test op]
  (try
    (handler test op)
    (catch clojure.lang.ExceptionInfo e
      (if (remote/connection-error? e)
        (remote/with-error op :ssh-failed e)
        (throw e)))))

(defrecord Client [handlers pipelines home conn]
  client/Client
  (open! [this test node]
    (let [conn (connection/open test)]
      (reset! (:leader conn) node)
      (assoc this :home node, :conn conn)))

  (setup! [_ _])

  (invoke! [this test op]
    (if-let [handler (handlers (:f op))]
      (invoke-handler handler test op)
      (invoke-service this test op)))

  (teardown! [_ _])

  (close! [_ _]
    (.close ^Closeable conn))

  client/Reusable
  (reusable? [_ _]
    true))

(defn client
  "`handlers` perform the operations that are not plain requests."
  [handlers]
  (->Client handlers (pipeline/pipelines) nil nil))

(defn read-handler
  "A handler for an operation that changes nothing. `(f conn value)` returns what
  it adds to the value."
  [f]
  (fn [test op]
    (with-open [conn (connection/open test)]
      (complete conn op #(success op (f conn (:value op)) [])))))
