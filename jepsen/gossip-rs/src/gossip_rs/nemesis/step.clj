(ns gossip-rs.nemesis.step
  "Helpers for the nemeses.

  A step's completion must name what it hit, even if it fails halfway: the
  checkers use it to decide which nodes were healthy. A step that failed or had
  no effect also has an :error, and does not count as an injected fault."
  (:require
   [clojure.tools.logging :refer [warn]]
   [gossip-rs.db :as db]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c]))

(defn no-effect!
  "Ends a step that changed nothing."
  [detail]
  (throw (ex-info detail {:reason :no-effect})))

(defn attempt
  "Calls `f`, and returns the completion: `op`, merged with what `f` returns if
  that is a map, or with the :error that it throws."
  [op f]
  (try
    (let [result (f)]
      (cond-> op
        (map? result) (merge result)))
    (catch Exception e
      (if (ex-data e)
        (warn (:f op) "was not done:" (remote/error-message e))
        (warn e (:f op) "was not done"))
      (remote/with-error op (if (grpc/error? e) :refused (:reason (ex-data e) :failed)) e))))

(defn on-nodes!
  "Runs `(f test node)` on these nodes in parallel, for its side effects."
  [test nodes f]
  (when (seq nodes)
    (c/on-nodes test nodes f))
  nil)

(defn on-running-nodes
  "Performs a step on those of its nodes that are up. An overlapping fault may
  have stopped the others. `f` gets the test and the nodes."
  [f test op]
  (let [nodes (filterv #(:up? (db/state test %)) (distinct (:value op)))]
    (if (empty? nodes)
      (no-effect! "its targets were down")
      (attempt (assoc op :value nodes) #(f test nodes)))))

(defn timeout-s
  "How long a step may wait for the cluster. During another fault, waiting would
  delay the step that ends that fault."
  [op]
  (if (:degraded? op) 2 30))
