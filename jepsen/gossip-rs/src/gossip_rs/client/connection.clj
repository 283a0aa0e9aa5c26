(ns gossip-rs.client.connection
  "Channels to all nodes, and the choice of which node gets a request."
  (:require
   [clojure.string :as str]
   [gossip-rs.certs :as certs]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.grpc.message :as message]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.verify :as verify])
  (:import
   (java.io Closeable)))

(def port
  "The port on which every node serves clients and peers."
  7000)

(defn address
  [test node]
  (get-in test [:addresses node] node))

(defn endpoint
  [test node]
  (hosts/endpoint (address test node) port))

(defn ipv6?
  "The nodes' addresses all have the same family."
  [test]
  (hosts/ipv6? (address test (first (:nodes test)))))

(defn iptables
  "The program that filters the nodes' packets."
  [test]
  (if (ipv6? test) "ip6tables" "iptables"))

(defn endpoints
  "The endpoints of these nodes, in the form that our programs accept."
  [test nodes]
  (str/join "," (map #(endpoint test %) nodes)))

(def ^:private contract
  (delay (verify/with-contract message/load-methods)))

(defn method
  "The descriptor of a method, such as \"ShardService/Acquire\"."
  [name]
  (or (@contract name)
      (throw (IllegalArgumentException. (str "the service has no method " name)))))

;; `leader` is an atom with the node that gets the next mutation.
(defrecord Connection [nodes channels ask-elsewhere leader]
  Closeable
  (close [_]
    (run! grpc/close-channel! (vals channels))))

(defn open
  "Every call sends the test's :headers, if it has any."
  ^Closeable [{:keys [nodes ask-elsewhere headers], :as test}]
  (let [channel #(grpc/open-channel (address test %) port (certs/client test) headers)]
    (->Connection nodes
                  (zipmap nodes (map channel nodes))
                  (set ask-elsewhere)
                  (atom (first nodes)))))

(defn call
  "Calls a unary method at one node."
  [conn node method-name request timeout-ms]
  (grpc/call ((:channels conn) node) (method method-name) request timeout-ms))

(defn stream
  "Calls a streaming method at one node."
  ^Closeable [conn node method-name request]
  (grpc/stream ((:channels conn) node) (method method-name) request))

(defn redirect?
  "Whether an error shows that the node did not accept the request, and that
  another one might."
  [conn {:keys [definite? never-sent? reason]}]
  (boolean (or never-sent?
               (and definite? ((:ask-elsewhere conn) reason)))))

(defn transient?
  "Whether the same request might get another outcome if it is retried."
  [conn {:keys [definite? reason], :as error}]
  (or (not definite?)
      (redirect? conn error)
      (contains? #{:overloaded :timeout} reason)))

(defn- next-node
  [{:keys [nodes]} node]
  (second (drop-while #(not= node %) (cycle nodes))))

(defn follow-redirects
  "Calls `(f node)`, starting with the node in the atom `target`. It follows
  redirects for three seconds. After a timeout, the next call starts at another
  node."
  [conn target f]
  (let [deadline (+ (System/currentTimeMillis) 3000)]
    (loop []
      (let [node   @target
            result (try
                     (f node)
                     (catch clojure.lang.ExceptionInfo e e))
            error  (when (instance? Throwable result) (ex-data result))]
        (when (and error (transient? conn error))
          (reset! target (or (some #{(get-in error [:details "leader"])} (:nodes conn))
                             (next-node conn node))))
        (cond
          (nil? error)
          result

          (and (redirect? conn error) (< (System/currentTimeMillis) deadline))
          (do (Thread/sleep 20)
              (recur))

          :else
          (throw result))))))

(defn call-with-retries
  "Calls a method at the leader, and retries transient errors for 30 seconds."
  [conn method-name request]
  (let [deadline (+ (System/currentTimeMillis) 30000)
        call-at  #(call conn % method-name request 3000)]
    (loop []
      (or (try
            (follow-redirects conn (:leader conn) call-at)
            (catch clojure.lang.ExceptionInfo e
              (when-not (and (transient? conn (ex-data e))
                             (< (System/currentTimeMillis) deadline))
                (throw e))))
          (do (Thread/sleep 100)
              (recur))))))
