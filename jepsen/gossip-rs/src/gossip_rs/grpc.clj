(ns gossip-rs.grpc
  "Unary gRPC calls from data: Clojure maps in and out, over the project's descriptor set. No generated code.

  A message is a map from kebab-case keywords. Bytes are hex strings, enums keywords without their type's prefix (`SHARD_STATUS_ACTIVE` is
  `:active`), and what is not set is absent."
  (:require [clojure.java.io :as io]
            [clojure.string :as str])
  (:import (com.google.protobuf Any ByteString DescriptorProtos$FileDescriptorProto DescriptorProtos$FileDescriptorSet Descriptors$Descriptor
                                Descriptors$EnumDescriptor Descriptors$EnumValueDescriptor Descriptors$FieldDescriptor
                                Descriptors$FieldDescriptor$JavaType Descriptors$FileDescriptor Descriptors$MethodDescriptor
                                Descriptors$ServiceDescriptor DynamicMessage Message)
           (com.google.rpc ErrorInfo Status)
           (io.grpc CallOptions Channel ChannelCredentials InsecureChannelCredentials ManagedChannel Metadata Metadata$Key MethodDescriptor
                    MethodDescriptor$Marshaller MethodDescriptor$MethodType StatusRuntimeException)
           (io.grpc.netty.shaded.io.grpc.netty NettyChannelBuilder)
           (io.grpc.stub ClientCalls)
           (java.io ByteArrayInputStream InputStream)
           (java.net ConnectException)
           (java.util HexFormat)
           (java.util.concurrent TimeUnit)))

;; Descriptors

(defn- link
  "The file descriptors of a set, each after those it imports."
  [^DescriptorProtos$FileDescriptorSet set]
  (reduce (fn [files ^DescriptorProtos$FileDescriptorProto proto]
            (let [imports (map files (.getDependencyList proto))]
              (assoc files (.getName proto)
                     (Descriptors$FileDescriptor/buildFrom proto (into-array Descriptors$FileDescriptor imports)))))
          {}
          (.getFileList set)))

(defn load-contract
  "The methods of a descriptor set: {\"ShardService/Acquire\" method-descriptor}."
  [file]
  (with-open [in (io/input-stream file)]
    (into {} (for [^Descriptors$FileDescriptor file       (vals (link (DescriptorProtos$FileDescriptorSet/parseFrom in)))
                   ^Descriptors$ServiceDescriptor service (.getServices file)
                   ^Descriptors$MethodDescriptor method   (.getMethods service)]
               [(str (.getName service) "/" (.getName method)) method]))))

;; Messages

(declare ->message message->)

(defn- kebab [text] (keyword (str/replace (str/lower-case text) "_" "-")))
(defn- constant [k] (str/upper-case (str/replace (name k) "-" "_")))

(defn- prefix
  "`SHARD_STATUS_` for ShardStatus."
  [^Descriptors$EnumDescriptor enum]
  (str (str/upper-case (str/replace (.getName enum) #"(?<=[a-z0-9])(?=[A-Z])" "_")) "_"))

(defn- ->enum
  [^Descriptors$EnumDescriptor enum k]
  (or (.findValueByName enum (str (prefix enum) (constant k)))
      (throw (IllegalArgumentException. (str (.getFullName enum) " has no value " k)))))

(defn- ->value
  [^Descriptors$FieldDescriptor field x]
  (condp = (.getJavaType field)
    Descriptors$FieldDescriptor$JavaType/LONG        (long x)
    Descriptors$FieldDescriptor$JavaType/INT         (int x)
    Descriptors$FieldDescriptor$JavaType/BYTE_STRING (ByteString/copyFrom (.parseHex (HexFormat/of) ^String x))
    Descriptors$FieldDescriptor$JavaType/ENUM        (->enum (.getEnumType field) x)
    Descriptors$FieldDescriptor$JavaType/MESSAGE     (->message (.getMessageType field) x)
    x))

(defn- value->
  [x]
  (cond (instance? ByteString x)                      (.formatHex (HexFormat/of) (.toByteArray ^ByteString x))
        (instance? Descriptors$EnumValueDescriptor x) (let [^Descriptors$EnumValueDescriptor x x]
                                                        (kebab (str/replace-first (.getName x) (prefix (.getType x)) "")))
        (instance? Message x)                         (message-> x)
        :else                                         x))

(defn ->message
  "A message of this type from a map. An unknown key is a bug of ours and throws; nil leaves a field out."
  ^Message [^Descriptors$Descriptor type m]
  (let [builder (DynamicMessage/newBuilder type)]
    (doseq [[k v] m
            :let  [field (or (.findFieldByName type (str/replace (name k) "-" "_"))
                             (throw (IllegalArgumentException. (str (.getFullName type) " has no field " k))))]
            :when (some? v)]
      (if (.isRepeated field)
        (doseq [x v] (.addRepeatedField builder field (->value field x)))
        (.setField builder field (->value field v))))
    (.build builder)))

(defn message->
  "A map from a message. Fields without presence are always there; others when they are set."
  [^Message message]
  (into {} (for [^Descriptors$FieldDescriptor field (.getFields (.getDescriptorForType message))
                 :when (or (.isRepeated field) (not (.hasPresence field)) (.hasField message field))
                 :let  [x (.getField message field)]]
             [(kebab (.getName field))
              (cond (.isMapField field) (into {} (map (comp (juxt :key :value) message->)) x)
                    (.isRepeated field) (mapv value-> x)
                    :else               (value-> x))])))

;; Calls

(defn- marshaller
  [^Descriptors$Descriptor type]
  (reify MethodDescriptor$Marshaller
    (stream [_ message] (ByteArrayInputStream. (.toByteArray ^Message message)))
    (parse [_ in] (DynamicMessage/parseFrom type ^InputStream in))))

(def ^:private grpc-method
  (memoize
    (fn [^Descriptors$MethodDescriptor method]
      (-> (MethodDescriptor/newBuilder (marshaller (.getInputType method)) (marshaller (.getOutputType method)))
          (.setType MethodDescriptor$MethodType/UNARY)
          (.setFullMethodName (MethodDescriptor/generateFullMethodName (.getFullName (.getService method)) (.getName method)))
          .build))))

(def ^:private plain (InsecureChannelCredentials/create))

(defn open-channel
  "Connects when it is first used, and again by itself. `credentials` and the name that the other side must prove: for TLS."
  ^ManagedChannel [^String host port {:keys [^ChannelCredentials credentials ^String authority]}]
  (-> (NettyChannelBuilder/forAddress host (int port) (or credentials plain))
      (.overrideAuthority (or authority (str host ":" port)))
      (.keepAliveTime 10 TimeUnit/SECONDS)
      (.keepAliveTimeout 2 TimeUnit/SECONDS)
      .directExecutor
      .build))

(defn close-channel! [^ManagedChannel channel] (.shutdownNow channel))

(defn reconnect-soon!
  "Forgets the back-off after failed connects: nodes come and go here."
  [^ManagedChannel channel]
  (.resetConnectBackoff channel))

(def ^:private details (Metadata$Key/of "grpc-status-details-bin" Metadata/BINARY_BYTE_MARSHALLER))

(defn- error-info
  "What the service says of its refusal, or nil."
  ^ErrorInfo [^StatusRuntimeException e]
  (when-let [bytes (some-> (.getTrailers e) (.get details))]
    (some (fn [^Any detail] (when (.is detail ErrorInfo) (.unpack detail ErrorInfo))) (.getDetailsList (Status/parseFrom ^bytes bytes)))))

(defn error-data
  "{:reason :definite :message :never-sent? :details} of a call that failed. An error without details, as of a torn connection, is open: we cannot know how
  far the request got, unless there was no connection."
  [^StatusRuntimeException e]
  (let [info    (error-info e)
        details (into {} (when info (.getMetadataMap info)))
        status  (.getStatus e)]
    {:type        ::error
     :reason      (if info (kebab (.getReason info)) :transport)
     :definite    (= "true" (details "definite"))
     :details     details
     :message     (str (when-not info (str (.getCode status) " ")) (.getDescription status))
     :never-sent? (boolean (some #(instance? ConnectException %) (take-while some? (iterate ex-cause e))))}))

(defn call
  "Calls a method with a map and gives the answer as a map, or throws ex-info of `error-data`."
  [{:keys [contract ^Channel channel deadline-ms]} method request]
  (let [^Descriptors$MethodDescriptor descriptor (or (contract method) (throw (IllegalArgumentException. (str "the contract has no method " method))))
        options (.withDeadlineAfter CallOptions/DEFAULT (long deadline-ms) TimeUnit/MILLISECONDS)]
    (try (message-> (ClientCalls/blockingUnaryCall channel (grpc-method descriptor) options (->message (.getInputType descriptor) request)))
         (catch StatusRuntimeException e
           (let [{:keys [reason message] :as data} (error-data e)]
             (throw (ex-info (str method ": " (name reason) " " message) data e)))))))
