(ns gossip-rs.nemesis.partition-test
  (:require
   [clojure.string :as str]
   [clojure.test :refer [are deftest is]]
   [gossip-rs.nemesis.partition :as partition]))

(deftest each-shape-cuts-its-links
  (are [shape links] (= links (partition/links shape [1 2 3]))
    [:halves [3]] [[1 3] [2 3] [3 1] [3 2]]
    [:isolate 2]  [[1 2] [2 1] [2 3] [3 2]]
    [:deaf 2]     [[1 2] [3 2]]
    [:mute 2]     [[2 1] [2 3]]
    [:bridge 2]   [[1 3] [3 1]]))

(deftest a-ring-leaves-each-node-its-neighbours
  (is (= {1 [2 4], 2 [1 3], 3 [2 5], 4 [1 5], 5 [3 4]}
         (-> (group-by first (partition/links [:ring [3 1 5 2 4]] [1 2 3 4 5]))
             (update-vals (partial map second))))))

(deftest a-one-way-rule-spares-the-receivers-own-connections
  (are [kind one-way? rule]
       (= (str "-w -A GOSSIP-JEPSEN -s 10.0.0.1 " rule)
          (str/join " " (partition/filter-rule "GOSSIP-JEPSEN" "10.0.0.1" kind one-way?)))
       :drop false "-j DROP"
       :tear false "-p tcp -j REJECT --reject-with tcp-reset"
       :drop true  "-p tcp --dport 7000 -j DROP"))

(deftest matched-packets-are-counted
  (is (= 23 (partition/packet-count
              (str/join "\n" ["Chain INPUT (policy ACCEPT 900 packets, 80 bytes)"
                              "    pkts      bytes target     prot opt in     out"
                              "      12     1200 DROP       all  --  *      *"
                              "       5      300 REJECT     tcp  --  *      *"
                              "qdisc htb 77: root refcnt 2"
                              " Sent 9000 bytes 90 pkt (dropped 0)"
                              "qdisc tbf 8002: parent 77:2 rate 32Kbit burst 8Kb lat 50ms"
                              " Sent 200 bytes 2 pkt (dropped 0)"
                              "qdisc netem 8001: parent 77:4 limit 1000 delay 50ms"
                              " Sent 400 bytes 4 pkt (dropped 0)"])))))
