(ns gossip-rs.hosts
  "How a node is reached by its SSH name, and which id it gets in the cluster and in the
  results. The user's SSH configuration applies, except to containers."
  (:require
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [gossip-rs.containers :as containers]
   [gossip-rs.error :refer [usage-error!]])
  (:import
   (java.io IOException)
   (java.net InetAddress InetSocketAddress Socket UnknownHostException)))

(defn- split-name
  "The :user and the :host of a name such as `admin@db1`. An IPv6 address may have brackets."
  [name]
  (let [[_ user host] (re-matches #"(?s)(?:ssh://)?(?:(.+)@)?(.*)" name)]
    {:user user, :host (str/replace host #"^\[(.*)\]$" "$1")}))

(defn container
  "The address of the container with this SSH name, or nil."
  [name]
  (containers/container (:host (split-name name))))

(defn destination
  "The last arguments of `ssh`."
  [name]
  (if-let [address (container name)]
    ["-F" "/dev/null" address]
    ["-C" "--" (if (str/starts-with? name "ssh://")
                 name
                 (str/replace name #"\[(.*)\]$" "$1"))]))

(def ^:private max-id-length 64)

(defn- valid-id?
  [name]
  (and (re-matches #"[\w.-]+" name) (<= (count name) max-id-length)))

(defn- id-candidates
  "The host without invalid characters, and then the same with -2, -3 and so on."
  [name]
  (let [stem (str/join "-" (or (re-seq #"\w[\w.-]*" (:host (split-name name))) ["node"]))]
    (for [suffix (cons "" (map #(str "-" %) (iterate inc 2)))]
      (str (subs stem 0 (min (count stem) (- max-id-length (count suffix))))
           suffix))))

(defn ids
  "The distinct server ids for these SSH names, in their order. A valid id is kept."
  [names]
  (reduce (fn [ids name]
            (conj ids (if (valid-id? name)
                        name
                        (first (remove (into (set ids) names) (id-candidates name))))))
          []
          names))

(defn ipv6?
  [address]
  (str/includes? (str address) ":"))

(defn endpoint
  [address port]
  (str (if (ipv6? address) (str "[" address "]") address) ":" port))

(defn- configuration
  [name]
  (let [{:keys [exit out err]} (apply shell/sh "env" "ssh" "-G" (destination name))]
    (when-not (zero? exit)
      (usage-error! "ssh " name ": " (str/trim err)))
    (into {} (for [[_ option value] (re-seq #"(\S+) (.*)" out)]
               [(keyword option) value]))))

(defn address
  "The address of a node's gRPC port, or nil."
  [name]
  (try
    (.getHostAddress (InetAddress/getByName (:hostname (configuration name))))
    (catch UnknownHostException _
      nil)))

(defn- host-key-options
  "A container gets a new key whenever it is created. For any other host, the user's
  configuration decides."
  [name strict?]
  (cond
    strict?          ["-o" "StrictHostKeyChecking=yes"]
    (container name) ["-o" "StrictHostKeyChecking=no" "-o" "UserKnownHostsFile=/dev/null"]))

(defn login
  "The :user, and the :arguments of `ssh`, whose own default user is the local one."
  [{:keys [username ssh-private-key strict-host-key-checking]} name]
  (let [configured (:user (configuration name))
        user       (or (:user (split-name name))
                       username
                       (if (= configured (System/getProperty "user.name")) "root" configured))
        key-file   (or ssh-private-key
                       (when (container name) containers/key-file))]
    {:user      user
     :arguments (concat ["-l" user]
                        (when key-file
                          ["-i" key-file "-o" "IdentitiesOnly=yes"])
                        (host-key-options name strict-host-key-checking)
                        (destination name))}))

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
  [name]
  (let [{:keys [hostname port proxyjump proxycommand]} (configuration name)]
    (or proxyjump proxycommand (nil? (connect-error hostname (parse-long port) 500)))))

(defn await-ssh
  "Waits until all nodes accept SSH connections. Returns those that still do not
  after `seconds`."
  [names seconds]
  (let [deadline (+ (System/currentTimeMillis) (* 1000 seconds))
        missing  (remove serves-ssh? names)]
    (when (seq missing)
      (println "waiting up to" seconds "s for SSH on" (str/join ", " missing)))
    (loop [missing missing]
      (if (and (seq missing) (< (System/currentTimeMillis) deadline))
        (do (Thread/sleep 300)
            (recur (remove serves-ssh? missing)))
        missing))))
