(ns gossip-rs.hosts
  "How a node is reached. The user's SSH configuration applies, except to containers."
  (:require
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [gossip-rs.containers :as containers]
   [gossip-rs.error :refer [usage-error!]])
  (:import
   (java.io IOException)
   (java.net InetAddress InetSocketAddress Socket UnknownHostException)))

(defn destination
  "The last arguments of `ssh`."
  [node]
  (if-let [address (containers/container node)]
    ["-F" "/dev/null" address]
    ["-C" "--" node]))

(defn- configuration
  [node]
  (let [{:keys [exit out err]} (apply shell/sh "env" "ssh" "-G" (destination node))]
    (when-not (zero? exit)
      (usage-error! "ssh " node ": " (str/trim err)))
    (into {} (for [[_ option value] (re-seq #"(\S+) (.*)" out)]
               [(keyword option) value]))))

(defn address
  "The address of a node's gRPC port, or nil."
  [node]
  (try
    (.getHostAddress (InetAddress/getByName (:hostname (configuration node))))
    (catch UnknownHostException _
      nil)))

(defn login
  "The :user, and the :arguments of `ssh`, whose own default user is the local one."
  [{:keys [username ssh-private-key strict-host-key-checking]} node]
  (let [configured (:user (configuration node))
        user       (or username
                       (if (= configured (System/getProperty "user.name")) "root" configured))
        key-file   (or ssh-private-key
                       (when (containers/container node) containers/key-file))]
    {:user      user
     :arguments (concat ["-l" user]
                        (when key-file
                          ["-i" key-file "-o" "IdentitiesOnly=yes"])
                        (if strict-host-key-checking
                          ["-o" "StrictHostKeyChecking=yes"]
                          ["-o" "StrictHostKeyChecking=no" "-o" "UserKnownHostsFile=/dev/null"])
                        (destination node))}))

(defn connect-error
  "The exception from connecting to a port, or nil."
  [^String host port timeout-ms]
  (with-open [socket (Socket.)]
    (try
      (.connect socket (InetSocketAddress. host (int port)) timeout-ms)
      (catch IOException e
        e))))

(defn- serves-ssh?
  "Behind a proxy, only the login can show that a node does not."
  [node]
  (let [{:keys [hostname port proxyjump proxycommand]} (configuration node)]
    (or proxyjump proxycommand (nil? (connect-error hostname (parse-long port) 500)))))

(defn await-ssh
  "Waits until all nodes accept SSH connections. Returns those that still do not
  after `seconds`."
  [nodes seconds]
  (let [deadline (+ (System/currentTimeMillis) (* 1000 seconds))
        missing  (remove serves-ssh? nodes)]
    (when (seq missing)
      (println "waiting up to" seconds "s for SSH on" (str/join ", " missing)))
    (loop [missing missing]
      (if (and (seq missing) (< (System/currentTimeMillis) deadline))
        (do (Thread/sleep 300)
            (recur (remove serves-ssh? missing)))
        missing))))
