;; The formatter would put each import on one long line.
#_:standard-clj/ignore
(ns gossip-rs.grpc
  "gRPC calls that take and return maps. A failed call throws an ex-info with:

    :type         ::error
    :reason       the service's reason, or :transport if it gave none
    :definite?    whether the request has certainly had no effect
    :never-sent?  whether no connection could be opened
    :message      the description
    :details      the error's metadata"
  (:require
   [gossip-rs.error :refer [causes]]
   [gossip-rs.grpc.message :as message]
   [gossip-rs.hosts :as hosts])
  (:import
   (com.google.protobuf Any Descriptors$Descriptor
    Descriptors$MethodDescriptor DynamicMessage Message)
   (com.google.rpc ErrorInfo)
   (io.grpc ProxyDetector CallOptions ChannelCredentials ClientCall
    InsecureChannelCredentials ManagedChannel Metadata Metadata$Key
    MethodDescriptor MethodDescriptor$Marshaller MethodDescriptor$MethodType
    Status StatusRuntimeException)
   (io.grpc.netty.shaded.io.grpc.netty NettyChannelBuilder)
   (io.grpc.stub ClientCalls MetadataUtils StreamObserver)
   (java.io ByteArrayInputStream Closeable InputStream)
   (java.net ConnectException)
   (java.util.concurrent BlockingQueue LinkedBlockingQueue TimeUnit)))

;; Errors

(defn error
  "An error that was detected at the client. The request may have had an effect."
  [reason message]
  (ex-info message {:type ::error, :reason reason, :message message}))

(defn error?
  [e]
  (= ::error (:type (ex-data e))))

(defn- error-info
  ^ErrorInfo [^bytes details]
  (some (fn [^Any detail]
          (when (.is detail ErrorInfo)
            (.unpack detail ErrorInfo)))
        (.getDetailsList (com.google.rpc.Status/parseFrom details))))

(defn- status-error
  [^Status status details]
  (let [info        (when details (error-info details))
        metadata    (if info (into {} (.getMetadataMap info)) {})
        never-sent? (boolean (some #(instance? ConnectException %)
                                   (causes (.getCause status))))
        message     (if info
                      (.getDescription status)
                      (str (.getCode status) " " (.getDescription status)))]
    (ex-info (str message)
             {:type        ::error
              :reason      (if info (message/->keyword (.getReason info)) :transport)
              :definite?   (or never-sent? (= "true" (metadata "definite")))
              :never-sent? never-sent?
              :message     message
              :details     metadata})))

(def ^:private details-key
  (Metadata$Key/of "grpc-status-details-bin" Metadata/BINARY_BYTE_MARSHALLER))

(defn exception->error
  [^Throwable e]
  (status-error (Status/fromThrowable e)
                (some-> (Status/trailersFromThrowable e) (.get details-key))))

(defn message->error
  "Converts a status that was sent inside a message."
  [{:keys [code message details]}]
  (status-error (.withDescription (Status/fromCodeValue code) message)
                (message/hex->bytes details)))

;; Channels

(def ^:private ^ProxyDetector no-proxy
  "Leiningen passes the user's web proxy to the JVM, but the nodes are not behind it."
  (reify ProxyDetector
    (proxyFor [_ _] nil)))

(defn- header-interceptors
  ^java.util.List [headers]
  (vec (for [[^String header value] headers]
         (MetadataUtils/newAttachHeadersInterceptor
           (doto (Metadata.)
             (.put (Metadata$Key/of header Metadata/ASCII_STRING_MARSHALLER) value))))))

(defn open-channel
  "The channel connects on first use. `tls` has :credentials, and the :authority
  that the server must prove. Every call sends the `headers`."
  ^ManagedChannel [^String host port tls headers]
  (let [credentials (or (:credentials tls) (InsecureChannelCredentials/create))]
    (-> (NettyChannelBuilder/forAddress host (int port) ^ChannelCredentials credentials)
        (.overrideAuthority (or (:authority tls) (hosts/endpoint host port)))
        (.proxyDetector no-proxy)
        (.keepAliveTime 10 TimeUnit/SECONDS)
        (.keepAliveTimeout 2 TimeUnit/SECONDS)
        (.intercept (header-interceptors headers))
        (.directExecutor)
        (.build))))

(defn close-channel!
  [^ManagedChannel channel]
  (.shutdownNow channel))

;; Calls

(defn- marshaller
  "Encodes maps as messages of this type, and decodes them."
  [^Descriptors$Descriptor type]
  (reify MethodDescriptor$Marshaller
    (stream [_ m]
      (ByteArrayInputStream. (.toByteArray ^Message (message/encode type m))))
    (parse [_ in]
      (message/decode (DynamicMessage/parseFrom type ^InputStream in)))))

(defn- method-type
  [^Descriptors$MethodDescriptor method]
  (cond
    (.isClientStreaming method) MethodDescriptor$MethodType/BIDI_STREAMING
    (.isServerStreaming method) MethodDescriptor$MethodType/SERVER_STREAMING
    :else                       MethodDescriptor$MethodType/UNARY))

(def ^:private grpc-method
  (memoize
    (fn [^Descriptors$MethodDescriptor method]
      (let [service (.getFullName (.getService method))]
        (-> (MethodDescriptor/newBuilder (marshaller (.getInputType method))
                                         (marshaller (.getOutputType method)))
            (.setType (method-type method))
            (.setFullMethodName (str service "/" (.getName method)))
            (.build))))))

(defn- new-call
  "Nodes restart often, so a call never waits out the channel's backoff."
  ^ClientCall [^ManagedChannel channel method options]
  (.resetConnectBackoff channel)
  (.newCall channel (grpc-method method) options))

(defn call
  "Calls a unary method, and returns its response."
  [channel method request timeout-ms]
  (let [options (.withDeadlineAfter CallOptions/DEFAULT
                                    (long timeout-ms)
                                    TimeUnit/MILLISECONDS)]
    (try
      (ClientCalls/blockingUnaryCall (new-call channel method options) request)
      (catch StatusRuntimeException e
        (throw (exception->error e))))))

(defn- observer
  "Calls `f` with each message, and finally with :end or an error."
  [f]
  (reify StreamObserver
    (onNext [_ message] (f message))
    (onError [_ e] (f (exception->error e)))
    (onCompleted [_] (f :end))))

(defrecord Stream [^ClientCall call queue]
  Closeable
  (close [_]
    (.cancel call "closed by the client" nil)))

(defn stream
  "Calls a method that streams its responses. See `receive`."
  ^Closeable [channel method request]
  (let [call  (new-call channel method CallOptions/DEFAULT)
        queue (LinkedBlockingQueue.)]
    (ClientCalls/asyncServerStreamingCall call request (observer #(.add queue %)))
    (->Stream call queue)))

(defn receive
  "Returns a stream's next message, :end, or nil after the timeout."
  [{:keys [^BlockingQueue queue]} timeout-ms]
  (let [item (.poll queue (long timeout-ms) TimeUnit/MILLISECONDS)]
    (if (instance? Throwable item)
      (throw item)
      item)))

(defn duplex
  "Opens a stream in both directions. `on-response` gets each message, and finally
  :end or an error. Returns a function that sends a message, or :end."
  [channel method on-response]
  (let [requests (ClientCalls/asyncBidiStreamingCall
                   (new-call channel method CallOptions/DEFAULT)
                   (observer on-response))]
    (fn [request]
      (if (= :end request)
        (.onCompleted requests)
        (.onNext requests request)))))
