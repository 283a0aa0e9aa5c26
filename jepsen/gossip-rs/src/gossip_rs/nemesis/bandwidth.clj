(ns gossip-rs.nemesis.bandwidth
  "Limits every link between two nodes to the step's :bytes-per-second. The
  traffic of clients is not limited."
  (:require
   [clojure.string :as str]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.partition :as partition]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.node :as node]
   [jepsen.control :as c]))

(def ^:private qdisc
  "The handle of our queueing discipline, so that no other one is removed."
  "78:")

(defn- link-script
  "htb only sorts the packets by peer. tbf limits the rate, with a short queue."
  [rate index address]
  (let [class-id (str qdisc (inc index))]
    (str "tc class add dev $dev parent " qdisc " classid " class-id
         " htb rate 1gbit quantum 1514; "
         "tc qdisc add dev $dev parent " class-id
         " tbf rate " rate "bps burst 8kb latency 50ms; "
         (partition/tc-filter qdisc address class-id))))

(defn delayed-count
  "How often a packet had to wait, from the output of tc."
  [listing]
  (->> (re-seq #"qdisc tbf .*\n.*overlimits (\d+)" listing)
       (map (comp parse-long second))
       (reduce +)))

(defn- widen-node!
  "Removes the limits from the current node. Returns how often they delayed a packet."
  [_ _]
  (delayed-count
    (node/repeatable-sh "for dev in $(tc qdisc 2>/dev/null"
                        " | grep -oP 'htb " qdisc " dev \\K\\S+'); do "
                        "tc -s qdisc show dev $dev; tc qdisc del dev $dev root; done")))

(defn- narrow-node!
  [rate test node]
  (let [peers (map (partial connection/address test) (remove #{node} (:nodes test)))]
    (node/sh "set -e; "
             "dev=$(ip -o route get " (first peers) " | grep -oP 'dev \\K\\S+'); "
             "tc qdisc add dev $dev root handle " qdisc " htb; "
             (str/join (map-indexed (partial link-script rate) peers)))))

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
