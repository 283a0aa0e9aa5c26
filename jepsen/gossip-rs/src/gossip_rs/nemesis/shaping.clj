(ns gossip-rs.nemesis.shaping
  "Sends the current node's packets for its peers through queueing disciplines of tc.
  A `handle`, such as \"77:\", names our root discipline, so that no other one is removed."
  (:require
   [clojure.string :as str]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.node :as node]))

(defn throttle
  "The discipline that limits a link's rate. Its queue holds one burst and 50 ms of traffic."
  [bytes-per-second]
  (str "tbf rate " bytes-per-second "bps burst 8kb latency 50ms"))

(defn latency
  "The discipline that delays each packet. Not every kernel has it."
  [ms]
  (str "netem delay " ms "ms limit 1000"))

(defn- link-script
  [handle discipline index address]
  (let [class-id (str handle (inc index))]
    (str "tc class add dev $dev parent " handle " classid " class-id
         " htb rate 1gbit quantum 1514; "
         "tc qdisc add dev $dev parent " class-id " " discipline "; "
         "tc filter add dev $dev parent " handle
         (if (hosts/ipv6? address) " protocol ipv6 u32 match ip6" " protocol ip u32 match ip")
         " dst " address " flowid " class-id "; ")))

(defn script
  "Gives the link to each address its own discipline. htb only sorts the packets by peer."
  [handle discipline addresses]
  (str "set -e; "
       "dev=$(ip -o route get " (first addresses) " | grep -oP 'dev \\K\\S+'); "
       "tc qdisc add dev $dev root handle " handle " htb; "
       (str/join (map-indexed (partial link-script handle discipline) addresses))))

(defn clear!
  "Removes the disciplines. Returns their statistics, as tc prints them."
  [handle]
  (node/repeatable-sh "for dev in $(tc qdisc 2>/dev/null | grep -oP ' " handle " dev \\K\\S+'); do "
                      "tc -s qdisc show dev $dev; tc qdisc del dev $dev root; done"))
