(ns gossip-rs.certs
  "TLS with certificates made for one run, by `gossipctl certs` as an operator makes them. A test's `:certs` is the folder that has them; without
  it all is plain."
  (:require [clojure.java.io :as io]
            [clojure.java.shell :as shell]
            [clojure.string :as str]
            [gossip-rs.verify :as verify])
  (:import (io.grpc TlsChannelCredentials)
           (java.io File)))

(def maker "What makes certificates." (str (io/file verify/bin-dir "gossipctl")))

(defn make!
  "Makes a CA in this folder, and certificates of these nodes and of an operator. Gives the folder."
  [^File folder nodes]
  (.mkdirs folder)
  (doseq [what [["init"] (cons "node" nodes) ["client" "operator"]]
          :let [{:keys [exit err]} (apply shell/sh maker "certs" (concat what ["--dir" (str folder)]))]]
    (when-not (zero? exit) (throw (ex-info (str "making certificates: " (str/trim err)) {}))))
  (.getCanonicalPath folder))

(defn files
  "What a node needs, and scanners on it: {file name-there}."
  [{:keys [certs scans?]} node]
  (when certs
    (update-keys (cond-> {"ca.crt" "ca.crt", (str node ".crt") "node.crt", (str node ".key") "node.key"}
                   scans? (assoc "operator.crt" "operator.crt", "operator.key" "operator.key"))
                 #(str certs "/" %))))

(defn flags
  "Those of a node that has its files in `dir`."
  [{:keys [certs]} dir]
  (when certs ["--tls-ca" (str dir "/ca.crt") "--tls-cert" (str dir "/node.crt") "--tls-key" (str dir "/node.key")]))

(defn environment
  "Settings by which our programs speak TLS as the operator."
  [{:keys [certs]} dir]
  (when certs
    (for [[name file] {"GOSSIP_TLS_CA" "ca.crt", "GOSSIP_TLS_CERT" "operator.crt", "GOSSIP_TLS_KEY" "operator.key"}] (str name "=" dir "/" file))))

(def ^:private operator
  (memoize (fn [certs]
             {:authority   "node.gossip"
              :credentials (-> (TlsChannelCredentials/newBuilder)
                               (.trustManager (io/file certs "ca.crt"))
                               (.keyManager (io/file certs "operator.crt") (io/file certs "operator.key"))
                               .build)})))

(defn client
  "What `grpc/open-channel` needs for a connection of the run's clients."
  [{:keys [certs]}]
  (when certs (operator certs)))
