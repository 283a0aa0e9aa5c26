(ns gossip-rs.recorded
  "A real run that has passed, and functions that put edited calls into it.

  The files in test-jepsen/recorded never change, so tests can refer to a call by
  its index. They come from this command:

    lein run test -w full-lifecycle --nemesis fault-points --nodes 3 --time-limit 20 --rate 40

  lock.edn.gz has the operations on the set from a run of the workload `lock`."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.history :as h]
   [jepsen.history :as history])
  (:import
   (java.util.zip GZIPInputStream)))

(defn- path
  [name]
  (str "test-jepsen/recorded/" name ".gz"))

(defn text
  [name]
  (slurp (GZIPInputStream. (io/input-stream (path name)))))

(def ^:private ops
  (into (fixtures/read-history (path "history.edn"))
        (fixtures/read-history (path "lock.edn"))))

(def calls
  (h/calls ops))

(defn call
  "The call whose response has this index in history.edn."
  [index]
  (first (filter #(= index (:to %)) calls)))

(defn first-of
  [f]
  (first (filter #(and (h/ok? %) (= f (:f %))) calls)))

(defn whole
  "The whole run with these calls. Each replaces the one that begins at its position."
  [& edited]
  (vals (into (sorted-map) (map (juxt :from identity)) (concat calls edited))))

(defn without
  [f]
  (remove #(= f (:f %)) calls))

(defn- root
  [call]
  (some-> (h/shard call) (str/split #"~") first))

(defn until
  "Like `whole`, but it ends with the last of these calls, and omits unrelated shards."
  [& edited]
  (let [end   (reduce max (map :from edited))
        runs  (set (map (comp :run :in) edited))
        roots (conj (set (map root edited)) nil)]
    (filter #(and (<= (:from %) end)
                  (contains? runs (:run (:in %)))
                  (contains? roots (root %)))
            (apply whole edited))))

(defn history
  "The inverse of `gossip-rs.history/calls`, with these operations of the nemesis."
  [calls nemesis-ops]
  (let [events (fn [process {:keys [f in out from to began ended], :as call}]
                 (let [op {:process process, :f f}]
                   [[from (assoc op :type :invoke, :value in, :time began)]
                    [to (merge (assoc op :value (or out in), :time ended)
                               (select-keys call [:type :error :log :duplicated?]))]]))]
    (->> (mapcat events (range) calls)
         (sort-by first)
         (map second)
         (concat nemesis-ops)
         (map-indexed #(assoc %2 :index %1))
         history/history)))
