(ns gossip-rs.nemesis.partition
  "Cuts or degrades links between nodes. Clients can still reach every node.

  A step's :cut is the shape of the partition, and :how is :drop, [:tear bytes],
  [:delay ms] or [:throttle bytes-per-second]. A delay needs netem. Where the
  kernel lacks it, packet loss replaces the delay, and the report says so."
  (:require
   [clojure.string :as str]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.shaping :as shaping]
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
  "Removes a chain from the current node. Returns the listing of its rules."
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

;; Slow links

(def ^:private handle "77:")

(defn- slow-down!
  "Returns the links that could not be slowed down."
  [test cut discipline]
  (let [by-sender (group-by first cut)
        shape!    (fn [test node]
                    (let [links  (by-sender node)
                          script (->> (map second links)
                                      (map (partial connection/address test))
                                      (shaping/script handle discipline))]
                      (when-not (node/succeeds? :bash :-c script)
                        links)))]
    (mapcat val (c/on-nodes test (keys by-sender) shape!))))

;; Steps

(defn packet-count
  "The number of packets that our rules matched, from the output of iptables
  and tc."
  [listing]
  (->> [#"(?m)^\s*(\d+)\s+\d+\s+(?:DROP|REJECT)\b"
        #"qdisc (?:netem|tbf) .*\n\s*Sent \d+ bytes (\d+) pkt"]
       (mapcat #(re-seq % listing))
       (map (comp parse-long second))
       (reduce +)))

(defn- clear-node!
  "Removes our rules from the current node. Returns how many packets they matched."
  [_ _]
  (+ (packet-count (clear-chain! partition-chain))
     (packet-count (shaping/clear! handle))))

(defn cut-links!
  "Cuts or degrades these links. Returns a :note if it used a substitute."
  [test cut how]
  (let [[kind amount] (if (vector? how) how [how])]
    (if-let [discipline ({:delay shaping/latency, :throttle shaping/throttle} kind)]
      (when-let [unshaped (seq (slow-down! test cut (discipline amount)))]
        (add-filters! test partition-chain unshaped :loss)
        {:note (str "20 % packet loss replaced the " (name kind) " of links, which tc refused")})
      (add-filters! test partition-chain cut kind))))

(defn restore-links!
  "Repairs all links. Returns how many packets their faults had hit."
  [test]
  (reduce + (vals (c/on-nodes test clear-node!))))

(defn- start!
  [test {{shape :cut, how :how} :value, :as op}]
  (let [cut (links shape (:nodes test))]
    (step/attempt (assoc op :value {:shape shape, :how how, :cut cut})
                  #(cut-links! test cut how))))

(defn- stop!
  [test _]
  (when (zero? (restore-links! test))
    (step/no-effect! "no rule matched a packet")))

(defn package
  [_]
  {:steps         {:start-partition start!, :stop-partition stop!}
   :heal-node     clear-node!
   :teardown-node clear-node!
   :perf          #{(faults/plot-style :start-partition "#E9A0A0")}})
