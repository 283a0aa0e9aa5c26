(ns gossip-rs.client.pipeline
  "Sends the calls of several workers over one stream to each node. Responses
  arrive in any order, so one that reaches the wrong caller shows in the history."
  (:require
   [gossip-rs.client.connection :as connection]
   [gossip-rs.grpc :as grpc]))

(def ^:private fields
  "The field of a pipeline message that carries each method."
  {"ShardService/Acquire"       :acquire
   "ShardService/Claim"         :claim
   "ShardService/Renew"         :renew
   "ShardService/Checkpoint"    :checkpoint
   "ShardService/Release"       :release
   "ShardService/Complete"      :complete
   "ShardService/Park"          :park
   "ShardService/SplitReplace"  :split-replace
   "ShardService/SplitResidual" :split-residual})

(def ^:private stream-lifetime-ms
  "A node accepts calls on a stream for 10 s."
  5000)

(defn carries?
  "Whether a pipeline can carry this call, which must be below 4096 bytes."
  [method request]
  (and (contains? fields method)
       (< (count (:token (:cursor request))) 6000)))

(defn- open-stream
  [conn node]
  (let [waiting (atom {})
        failure (promise)
        receive (fn [response]
                  (if (map? response)
                    (some-> (get @waiting (:id response)) (deliver response))
                    (do (deliver failure
                                 (if (= :end response)
                                   (grpc/error :stream-ended "the pipeline ended")
                                   response))
                        (run! #(deliver % @failure) (vals @waiting)))))]
    {:send!    (grpc/duplex ((:channels conn) node)
                            (connection/method "PipelineService/Pipeline")
                            receive)
     :waiting  waiting
     :failure  failure
     :next-id  (atom 0)
     :deadline (+ (System/currentTimeMillis) stream-lifetime-ms)}))

(defn- current-stream!
  [pipelines conn node]
  (let [{:keys [failure deadline send!], :as stream} (@pipelines node)]
    (if (and stream
             (not (realized? failure))
             (< (System/currentTimeMillis) deadline))
      stream
      (let [stream (open-stream conn node)]
        (when send!
          (send! :end))
        (swap! pipelines assoc node stream)
        stream))))

(defn pipelines
  "The streams that workers share."
  []
  (atom {}))

(defn- send!
  "Sends a request, and registers a promise for its response. Returns the stream
  and the request's id."
  [pipelines conn node request response]
  (locking pipelines
    (let [stream (current-stream! pipelines conn node)
          id     (swap! (:next-id stream) inc)]
      (swap! (:waiting stream) assoc id response)
      ((:send! stream) (assoc request :id id))
      [stream id])))

(defn- unwrap
  [field result]
  (cond
    (nil? result)                (throw (grpc/error :transport "timed out"))
    (instance? Throwable result) (throw result)
    (:error result)              (throw (grpc/message->error (:error result)))
    (field result)               (field result)
    :else (throw (IllegalStateException.
                   (str (name field) " got the response " (pr-str result))))))

(defn call
  "Like `connection/call`."
  [pipelines conn node method request timeout-ms]
  (let [field       (fields method)
        response    (promise)
        [stream id] (send! pipelines conn node {field request} response)]
    ;; The stream may have failed before the promise was registered.
    (when (realized? (:failure stream))
      (deliver response @(:failure stream)))
    (let [result (deref response timeout-ms nil)]
      (swap! (:waiting stream) dissoc id)
      (unwrap field result))))
