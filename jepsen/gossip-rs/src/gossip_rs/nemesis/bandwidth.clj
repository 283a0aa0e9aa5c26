(ns gossip-rs.nemesis.bandwidth
  "Limits every link between two nodes to the step's :bytes-per-second. The
  traffic of clients is not limited."
  (:require
   [gossip-rs.client.connection :as connection]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.shaping :as shaping]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.node :as node]
   [jepsen.control :as c]))

(def ^:private handle "78:")

(defn delayed-count
  "How often a packet had to wait, from the output of tc."
  [listing]
  (->> (re-seq #"qdisc tbf .*\n.*overlimits (\d+)" listing)
       (map (comp parse-long second))
       (reduce +)))

(defn- widen-node!
  "Removes the limits from the current node. Returns how often they delayed a packet."
  [_ _]
  (delayed-count (shaping/clear! handle)))

(defn- narrow-node!
  [rate test node]
  (let [peers (map (partial connection/address test) (remove #{node} (:nodes test)))]
    (node/sh (shaping/script handle (shaping/throttle rate) peers))))

(defn- narrow!
  [{:keys [nodes], :as test} op]
  (let [rate (:bytes-per-second (:value op))]
    (step/attempt (assoc-in op [:value :nodes] nodes)
                  #(step/on-nodes! test nodes (partial narrow-node! rate)))))

(defn- widen!
  [test _]
  (when (zero? (reduce + (vals (c/on-nodes test widen-node!))))
    (step/no-effect! "no packet was delayed")))

(defn package
  [_]
  {:steps         {:narrow-links narrow!, :widen-links widen!}
   :heal-node     widen-node!
   :teardown-node widen-node!
   :perf          #{(faults/plot-style :narrow-links "#E8C5D5")}})
