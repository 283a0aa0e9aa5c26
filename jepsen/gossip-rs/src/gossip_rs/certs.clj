(ns gossip-rs.certs
  "TLS certificates for one run, created with `gossipctl certs`. A test's :certs
  is their folder. Without it, the run uses no TLS."
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [gossip-rs.programs :as programs])
  (:import
   (io.grpc.netty.shaded.io.grpc.netty GrpcSslContexts NettySslContextChannelCredentials)
   (java.io File)
   (java.nio.file Files)
   (java.nio.file.attribute FileAttribute)))

(defn- run-certs!
  [bin folder arguments]
  (let [{:keys [exit err]} (apply shell/sh
                                  (programs/beside bin "gossipctl")
                                  "certs"
                                  (concat arguments ["--dir" (str folder)]))]
    (when-not (zero? exit)
      (throw (ex-info (str "creating certificates: " (str/trim err)) {})))))

(defn create!
  "Creates a CA, and certificates for the nodes and an operator. Returns the path of
  a private folder that lasts until the JVM ends. It is not in the store, which is
  served and shared."
  [{:keys [bin nodes]}]
  (let [folder (.toFile (Files/createTempDirectory "gossip-certs" (make-array FileAttribute 0)))]
    (.deleteOnExit folder)
    (doseq [arguments [["init"] (cons "node" nodes) ["client" "operator"]]]
      (run-certs! bin folder arguments))
    (run! File/.deleteOnExit (.listFiles folder))
    (.getCanonicalPath folder)))

(defn files
  "The files that a node and its workers need, as {local-path remote-name}."
  [{:keys [certs]} node]
  (when certs
    (update-keys {"ca.crt"          "ca.crt"
                  (str node ".crt") "node.crt"
                  (str node ".key") "node.key"
                  "operator.crt"    "operator.crt"
                  "operator.key"    "operator.key"}
                 #(str certs "/" %))))

(defn server-flags
  "The paths are relative to the folder of `files`. Only containers lack certificates."
  [{:keys [certs]}]
  (if certs
    ["--tls-ca" "ca.crt" "--tls-cert" "node.crt" "--tls-key" "node.key"]
    ["--insecure"]))

(defn client-environment
  "The paths are relative to the folder of `files`."
  [{:keys [certs]}]
  (when certs
    {"GOSSIP_TLS_CA"   "ca.crt"
     "GOSSIP_TLS_CERT" "operator.crt"
     "GOSSIP_TLS_KEY"  "operator.key"}))

(def ^:private operator-credentials
  "All channels share one TLS context, because loading the key into it is slow."
  (memoize (fn [certs]
             (-> (GrpcSslContexts/forClient)
                 (.trustManager (io/file certs "ca.crt"))
                 (.keyManager (io/file certs "operator.crt")
                              (io/file certs "operator.key"))
                 (.build)
                 (NettySslContextChannelCredentials/create)))))

(defn client
  "The TLS options for `grpc/open-channel`."
  [{:keys [certs]}]
  (when certs
    {:authority   "node.gossip"
     :credentials (operator-credentials certs)}))
