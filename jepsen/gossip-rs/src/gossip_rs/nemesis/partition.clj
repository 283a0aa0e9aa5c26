(ns gossip-rs.nemesis.partition
  "Cuts or degrades links between nodes. Clients can still reach every node.

  A step's :cut is the shape of the partition, and :how is :drop, [:tear bytes],
  [:delay ms] or [:throttle bytes-per-second]. The last two need netem. Where the
  kernel lacks it, packet loss replaces them, and the report says so."
  (:require
   [clojure.string :as str]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.faults :as faults]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.node :as node]
   [jepsen.control :as c]))

(defn- cut-predicate
  "Returns a function that says whether the link from one node to another is cut."
  [[shape target] nodes]
  (let [apart? (fn [side from to]
                 (not= (contains? side from) (contains? side to)))]
    (case shape
      :halves  (partial apart? (set target))
      :isolate (partial apart? #{target})
      :deaf    (fn [_ to] (= target to))
      :mute    (fn [from _] (= target from))
      ;; The target reaches both sides, which cannot reach each other.
      :bridge  (let [side (set (take-nth 2 (remove #{target} nodes)))]
                 (fn [from to]
                   (and (not= target from)
                        (not= target to)
                        (apart? side from to))))
      ;; Each node reaches only its two neighbours.
      :ring    (let [neighbours (set (map hash-set target (rest (cycle target))))]
                 (fn [from to]
                   (not (neighbours (hash-set from to))))))))

(defn links
  "The links that a partition cuts, as [from to]."
  [shape nodes]
  (let [cut? (cut-predicate shape nodes)]
    (vec (for [from  nodes
               to    nodes
               :when (and (not= from to) (cut? from to))]
           [from to]))))

;; iptables

(def ^:private partition-chain "GOSSIP-JEPSEN")

(defn- add-chain
  "Our own chain comes first in INPUT, because a firewall's rules would accept the
  packets of established connections."
  [iptables chain]
  (str "if " iptables " -w -N " chain " 2>/dev/null; then "
       iptables " -w -I INPUT -j " chain "; fi"))

(defn- remove-chain
  "Also lists its rules. A killed run may have used the other family of addresses."
  [chain]
  (str/join (for [iptables ["iptables" "ip6tables"]
                  :let     [command #(str iptables " -w " % " " chain)]]
              (str "if " (command "-vnxL") " 2>/dev/null; then "
                   (command "-D INPUT -j") "; "
                   (command "-F") " && " (command "-X") " || exit; fi; "))))

(defn filter-rule
  "The iptables rule for packets from an address.

  Dropping all packets in one direction would stall TCP in both. So a one-way
  rule matches only the connections that the sender opened, which carry all of
  its messages."
  [chain address kind one-way?]
  (concat ["-w" "-A" chain "-s" address]
          (cond
            one-way?       ["-p" "tcp" "--dport" (str connection/port)]
            (= :tear kind) ["-p" "tcp"])
          (case kind
            :drop ["-j" "DROP"]
            :tear ["-j" "REJECT" "--reject-with" "tcp-reset"]
            :loss ["-m" "statistic" "--mode" "random" "--probability" "0.2"
                   "-j" "DROP"])))

(defn clear-chain!
  "Removes a chain from the current node."
  [chain]
  (node/repeatable-sh (remove-chain chain) "true"))

(defn add-filters!
  "Cuts these links with rules in a chain."
  [test chain cut kind]
  (step/on-nodes!
    test
    (distinct (map second cut))
    (fn [_ node]
      (->> (for [[from to] cut
                 :when     (= node to)
                 :let      [one-way? (not-any? #{[to from]} cut)
                            address  (connection/address test from)]]
             (c/escape (cons (connection/iptables test) (filter-rule chain address kind one-way?))))
           (cons (add-chain (connection/iptables test) chain))
           (str/join " && ")
           node/sh))))

;; netem

(def ^:private qdisc
  "The handle of our queueing discipline, so that no other one is removed."
  "77:")

(defn tc-filter
  "The command that sends the packets for an address to a class of the device $dev."
  [parent address class-id]
  (str "tc filter add dev $dev parent " parent
       (if (hosts/ipv6? address) " protocol ipv6 u32 match ip6" " protocol ip u32 match ip")
       " dst " address " flowid " class-id "; "))

(defn- netem-script
  "Sends the packets for these addresses through netem, in a fourth band that
  other traffic does not use."
  [[kind amount] addresses]
  (str "set -e; "
       "dev=$(ip -o route get " (first addresses) " | grep -oP 'dev \\K\\S+'); "
       "tc qdisc add dev $dev root handle " qdisc " prio bands 4; "
       "tc qdisc add dev $dev parent " qdisc "4 netem "
       (case kind
         :delay    (str "delay " amount "ms; ")
         :throttle (str "rate " amount "bps; "))
       (str/join (map #(tc-filter qdisc % (str qdisc "4")) addresses))))

(defn- add-netem!
  "Returns the links that could not be slowed down, for lack of netem."
  [test cut how]
  (let [by-sender (group-by first cut)
        shape!    (fn [test node]
                    (let [links  (by-sender node)
                          script (->> (map second links)
                                      (map (partial connection/address test))
                                      (netem-script how))]
                      (when-not (node/succeeds? :bash :-c script)
                        links)))]
    (mapcat val (c/on-nodes test (keys by-sender) shape!))))

;; Steps

(defn packet-count
  "The number of packets that our rules matched, from the output of iptables
  and tc."
  [listing]
  (->> [#"(?m)^\s*(\d+)\s+\d+\s+(?:DROP|REJECT)\b"
        #"qdisc netem .*\n\s*Sent \d+ bytes (\d+) pkt"]
       (mapcat #(re-seq % listing))
       (map (comp parse-long second))
       (reduce +)))

(defn- clear-node!
  "Removes our rules from the current node. Returns how many packets they matched."
  [_ _]
  (packet-count
    (node/repeatable-sh (remove-chain partition-chain)
                        "for dev in $(tc qdisc 2>/dev/null"
                        " | grep -oP 'prio " qdisc " dev \\K\\S+'); do "
                        "tc -s qdisc show dev $dev; tc qdisc del dev $dev root; done")))

(defn- cut-links!
  [test cut how]
  (let [kind (if (vector? how) (first how) how)]
    (if (#{:drop :tear} kind)
      (add-filters! test partition-chain cut kind)
      (when-let [unshaped (seq (add-netem! test cut how))]
        (add-filters! test partition-chain unshaped :loss)
        {:note "slow links were replaced by 20 % packet loss, for lack of netem"}))))

(defn- start!
  [test {{shape :cut, how :how} :value, :as op}]
  (let [cut (links shape (:nodes test))]
    (step/attempt (assoc op :value {:shape shape, :how how, :cut cut})
                  #(cut-links! test cut how))))

(defn- stop!
  [test _]
  (when (zero? (reduce + (vals (c/on-nodes test clear-node!))))
    (step/no-effect! "no rule matched a packet")))

(defn package
  [_]
  {:steps         {:start-partition start!, :stop-partition stop!}
   :heal-node     clear-node!
   :teardown-node clear-node!
   :perf          #{(faults/plot-style :start-partition "#E9A0A0")}})
