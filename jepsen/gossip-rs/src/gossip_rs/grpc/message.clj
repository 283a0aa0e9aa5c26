;; The formatter would put each import on one long line.
#_:standard-clj/ignore
(ns gossip-rs.grpc.message
  "Converts between Clojure maps and protobuf messages, without generated code.

  Keys are kebab-case keywords. Bytes are hexadecimal strings. Enum values are
  keywords without their type's prefix, so SHARD_STATUS_ACTIVE is :active."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str])
  (:import
   (com.google.protobuf ByteString DescriptorProtos$FileDescriptorProto
    DescriptorProtos$FileDescriptorSet Descriptors$Descriptor
    Descriptors$EnumDescriptor Descriptors$EnumValueDescriptor
    Descriptors$FieldDescriptor Descriptors$FieldDescriptor$JavaType
    Descriptors$FileDescriptor Descriptors$MethodDescriptor
    Descriptors$ServiceDescriptor DynamicMessage Message)
   (java.util HexFormat)))

(defn- add-file
  "A descriptor set lists each file after those that it imports."
  [files ^DescriptorProtos$FileDescriptorProto proto]
  (let [imports (into-array Descriptors$FileDescriptor
                            (map files (.getDependencyList proto)))]
    (assoc files
           (.getName proto)
           (Descriptors$FileDescriptor/buildFrom proto imports))))

(defn load-methods
  "Reads a descriptor set. Returns its methods by name, such as
  \"ShardService/Acquire\"."
  [path]
  (with-open [in (io/input-stream path)]
    (let [protos (.getFileList (DescriptorProtos$FileDescriptorSet/parseFrom in))
          files  (vals (reduce add-file {} protos))]
      (into {}
            (for [^Descriptors$FileDescriptor file       files
                  ^Descriptors$ServiceDescriptor service (.getServices file)
                  ^Descriptors$MethodDescriptor method   (.getMethods service)]
              [(str (.getName service) "/" (.getName method)) method])))))

(def ->keyword
  "LEASE_HELD and lease_held both become :lease-held."
  (memoize #(keyword (str/replace (str/lower-case %) "_" "-"))))

(defn- snake-case
  [k]
  (str/replace (name k) "-" "_"))

(def ^:private enum-prefix
  "SHARD_STATUS_ for ShardStatus."
  (memoize (fn [^Descriptors$EnumDescriptor enum]
             (-> (.getName enum)
                 (str/replace #"(?<=[a-z0-9])(?=[A-Z])" "_")
                 str/upper-case
                 (str "_")))))

(defn- encode-enum
  [^Descriptors$EnumDescriptor enum k]
  (or (.findValueByName enum (str (enum-prefix enum)
                                  (str/upper-case (snake-case k))))
      (throw (IllegalArgumentException.
               (str (.getFullName enum) " has no value " k)))))

(defn hex->bytes
  ^bytes [^String hex]
  (.parseHex (HexFormat/of) hex))

(declare encode decode)

(defn- encode-value
  [^Descriptors$FieldDescriptor field x]
  (condp = (.getJavaType field)
    Descriptors$FieldDescriptor$JavaType/LONG
    (long x)

    Descriptors$FieldDescriptor$JavaType/INT
    (int x)

    Descriptors$FieldDescriptor$JavaType/BYTE_STRING
    (ByteString/copyFrom (hex->bytes x))

    Descriptors$FieldDescriptor$JavaType/ENUM
    (encode-enum (.getEnumType field) x)

    Descriptors$FieldDescriptor$JavaType/MESSAGE
    (encode (.getMessageType field) x)

    x))

(defn- find-field
  ^Descriptors$FieldDescriptor [^Descriptors$Descriptor type k]
  (or (.findFieldByName type (snake-case k))
      (throw (IllegalArgumentException.
               (str (.getFullName type) " has no field " k)))))

(defn encode
  "Builds a message from a map. It omits nil values, and throws on unknown keys."
  ^Message [^Descriptors$Descriptor type m]
  (let [builder (DynamicMessage/newBuilder type)]
    (doseq [[k v] m
            :let  [field (find-field type k)]
            :when (some? v)]
      (if (.isRepeated field)
        (run! #(.addRepeatedField builder field (encode-value field %)) v)
        (.setField builder field (encode-value field v))))
    (.build builder)))

(defn- decode-enum
  [^Descriptors$EnumValueDescriptor value]
  (-> (.getName value)
      (str/replace-first (enum-prefix (.getType value)) "")
      ->keyword))

(defn- decode-value
  [x]
  (condp instance? x
    ByteString (.formatHex (HexFormat/of) (.toByteArray ^ByteString x))
    Descriptors$EnumValueDescriptor (decode-enum x)
    Message (decode x)
    x))

(defn- present?
  [^Message message ^Descriptors$FieldDescriptor field]
  (or (.isRepeated field)
      (not (.hasPresence field))
      (.hasField message field)))

(defn- decode-field
  [^Message message ^Descriptors$FieldDescriptor field]
  (let [x (.getField message field)]
    [(->keyword (.getName field))
     (cond
       (.isMapField field) (into {} (map (comp (juxt :key :value) decode)) x)
       (.isRepeated field) (mapv decode-value x)
       :else               (decode-value x))]))

(defn decode
  "Converts a message to a map. Optional fields that are not set are absent."
  [^Message message]
  (into {}
        (comp (filter (partial present? message))
              (map (partial decode-field message)))
        (.getFields (.getDescriptorForType message))))
