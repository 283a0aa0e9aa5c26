(ns gossip-rs.containers
  "The containers of docker-compose.yml. They have static addresses,
  which the host can reach although it cannot resolve their names."
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [gossip-rs.programs :as programs])
  (:import
   (java.io IOException)
   (java.net InetAddress NetworkInterface)))

(def key-file
  "The SSH key that the control container creates when it first starts."
  (str (io/file programs/repo "docker/secret/id_ed25519")))

(defn store-folder
  "The folder for the runs on a cluster, given its GOSSIP_CLUSTER. Clusters cannot
  share one, because Jepsen replaces the links in it without a lock."
  [cluster]
  (if (contains? #{nil "" "1"} cluster)
    "store"
    (str "store-" cluster)))

(defn parse-network
  "The value of GOSSIP_NET in the text of a `.env` file."
  [text]
  (second (re-find #"(?m)^\s*(?:export\s+)?GOSSIP_NET\s*=\s*[\"']?([0-9.]+)" text)))

(defn- network
  "The first three numbers of the containers' addresses."
  []
  (let [file (io/file programs/repo ".env")]
    (or (not-empty (System/getenv "GOSSIP_NET"))
        (when (.isFile file)
          (parse-network (slurp file)))
        "10.57.0")))

(defn running?
  "Whether Docker runs the nodes, even if this machine cannot reach them."
  []
  (try
    (let [compose            (str (io/file programs/repo "docker/compose"))
          {:keys [exit out]} (shell/sh compose "exec" "-T" "n1" "hostname")]
      (and (zero? exit) (= "n1" (str/trim out))))
    (catch IOException _
      false)))

(defn- local-addresses
  []
  (->> (enumeration-seq (NetworkInterface/getNetworkInterfaces))
       (mapcat #(enumeration-seq (NetworkInterface/.getInetAddresses %)))
       (map InetAddress/.getHostAddress)))

(defn container
  "The address of the container with this name, if this machine is on the
  containers' network."
  ([node]
   (container node (network) (local-addresses)))
  ([node network local-addresses]
   (when-let [[_ number] (re-matches #"n([1-5])" node)]
     (when (some #(str/starts-with? % (str network ".")) local-addresses)
       (str network ".1" number)))))
