(ns gossip-rs.nemesis.net
  "The test's :net, through which Jepsen's own nemeses cut links. Unlike
  `jepsen.net/iptables`, it keeps a machine's firewall, and records what it has done."
  (:require
   [gossip-rs.nemesis.partition :as partition]
   [jepsen.net.proto :as net]))

(defn- cut!
  [record test links how]
  (swap! record update :links into links)
  (swap! record merge (partition/cut-links! test links how)))

(defn- all-links
  [{:keys [nodes]}]
  (for [from nodes, to nodes, :when (not= from to)]
    [from to]))

(def ^:private empty-record
  {:links (sorted-set), :packets 0})

(defrecord Net [record]
  net/Net
  (drop! [_ test from to]
    (cut! record test [[from to]] :drop))

  (heal! [_ test]
    (let [packets (partition/restore-links! test)]
      (swap! record update :packets + packets)))

  (slow! [this test]
    (net/slow! this test {}))

  (slow! [_ test {:keys [mean], :or {mean 50}}]
    (cut! record test (all-links test) [:delay mean]))

  (flaky! [_ test]
    (cut! record test (all-links test) :loss))

  (fast! [this test]
    (net/heal! this test))

  (shape! [_ _ _ _]
    (throw (ex-info "net/shape! is not supported; use net/slow! or net/flaky!" {})))

  net/PartitionAll
  (drop-all! [_ test grudge]
    (cut! record test (for [[to senders] grudge, from senders] [from to]) :drop)))

(defn net
  []
  (->Net (atom empty-record)))

(defn take-record!
  "Returns what has happened since the last call: the :links that were cut, how many
  :packets they had hit when they were healed, and perhaps a :note on a substitute."
  [test]
  (first (reset-vals! (:record (:net test)) empty-record)))
