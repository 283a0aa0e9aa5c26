(ns gossip-rs.containers
  "Where nodes are. Those of docker-compose.yml have static addresses, and the machine that runs their containers has the bridge of their network but
  does not know their names. In control, which is on the same network, all this holds as well."
  (:require [clojure.java.io :as io]
            [clojure.string :as str]
            [gossip-rs.verify :as verify])
  (:import (java.net InetAddress InetSocketAddress NetworkInterface Socket UnknownHostException)))

(def key-file "Control makes it when it starts for the first time." (str (io/file verify/repo "docker/secret/id_ed25519")))

(defn net-in
  "GOSSIP_NET as an `.env` file sets it, which compose reads by itself."
  [text]
  (second (re-find #"(?m)^\s*(?:export\s+)?GOSSIP_NET\s*=\s*[\"']?([0-9.]+)" text)))

(defn- net
  []
  (let [file (io/file verify/repo ".env")]
    (or (not-empty (System/getenv "GOSSIP_NET")) (when (.isFile file) (net-in (slurp file))) "10.57.0")))

(defn- addresses-here
  []
  (for [interface (enumeration-seq (NetworkInterface/getNetworkInterfaces)), address (enumeration-seq (.getInetAddresses ^NetworkInterface interface))]
    (.getHostAddress ^InetAddress address)))

(defn container
  "The address of a container of that name, where their network is on this machine."
  ([node] (container node (net) (addresses-here)))
  ([node net here]
   (when-let [[_ number] (re-matches #"n([1-5])" node)]
     (when (some #(str/starts-with? % (str net ".")) here) (str net ".1" number)))))

(defn address
  "A node's, or nil. A container's name means the container, whatever else is called so in this network."
  [node]
  (or (container node)
      (try (.getHostAddress (InetAddress/getByName node)) (catch UnknownHostException _ nil))))

(defn- answers?
  [node]
  (try (with-open [socket (Socket.)]
         (.connect socket (InetSocketAddress. ^String (address node) 22) 500)
         true)
       (catch java.io.IOException _ false)
       ; The name is unknown.
       (catch IllegalArgumentException _ false)))

(defn await-ssh
  "Waits until all nodes serve SSH, which containers do some time after compose
  has started them. Returns those that still do not after `seconds`."
  [nodes seconds]
  (let [deadline (+ (System/currentTimeMillis) (* 1000 seconds))]
    (loop [silent    nodes
           announce? true]
      (let [silent (vec (remove answers? silent))]
        (if (or (empty? silent) (< deadline (System/currentTimeMillis)))
          silent
          (do (when announce?
                (println (str "waiting up to " seconds " s for SSH on " (str/join ", " silent))))
              (Thread/sleep 300)
              (recur silent false)))))))
