(ns gossip-rs.client.rpc
  "Calls any unary method of the service, for workloads with a client of their own.
  `gossip-rs.grpc.message` describes the maps that stand for requests and responses."
  (:require
   [clojure.string :as str]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.grpc :as grpc])
  (:import
   (com.google.protobuf Descriptors$MethodDescriptor)
   (java.io Closeable)))

(def tenant
  "The suite's own checkers ignore this tenant."
  "workload")

(def ^:private timeout-ms 1000)

(defn open
  "Connects a client that belongs to this node."
  [test node]
  (let [conn (connection/open test)]
    (reset! (:leader conn) node)
    (assoc conn :home node)))

(defn close!
  [conn]
  (Closeable/.close conn))

(defn- has-field?
  [method field]
  (-> (Descriptors$MethodDescriptor/.getInputType (connection/method method))
      (.findFieldByName field)
      some?))

(defn- mutation?
  [method]
  (has-field? method "op_id"))

(defn- with-defaults
  [method request]
  (merge (when (has-field? method "tenant")
           {:tenant tenant})
         (when (mutation? method)
           {:op-id (str/replace (str (random-uuid)) "-" "")})
         request))

(defn call
  "Calls a method such as \"RunService/GetRun\", and returns its response. A read goes
  to the client's node, and a mutation to the leader. It follows redirects, but never
  repeats a request that may have had an effect. The tenant and the op id are optional."
  [conn method request]
  (let [request (with-defaults method request)
        target  (if (mutation? method) (:leader conn) (atom (:home conn)))]
    (connection/follow-redirects conn target #(connection/call conn % method request timeout-ms))))

(defn call-with-retries
  "Like `call`, but retries under the same op id for up to 30 s."
  [conn method request]
  (connection/call-with-retries conn method (with-defaults method request)))

(defn failure
  "The completion of an operation whose call threw `e`. Rethrows other exceptions."
  [op read-only e]
  (let [{:keys [reason message definite?]} (ex-data e)]
    (when-not (grpc/error? e)
      (throw e))
    (assoc op
           :type (if (or definite? (read-only (:f op))) :fail :info)
           :error [reason message])))

(defmacro with-errors
  "Evaluates `body`, which returns the completion of `op`. If a call fails, the completion
  has the :error [reason message]. It is a :fail if the request certainly had no effect,
  or if its :f is in the set `read-only`. Otherwise it is an :info."
  [op read-only & body]
  `(try
     ~@body
     (catch clojure.lang.ExceptionInfo e#
       (failure ~op ~read-only e#))))
