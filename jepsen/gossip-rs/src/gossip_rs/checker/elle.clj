(ns gossip-rs.checker.elle
  "Checks with Elle that checkpoints are strictly serializable.

  A checkpoint's token lists the ids of all checkpoints before it. So a shard is
  a list: a checkpoint appends its own id, and grants and reads return the whole
  list. The first child of a split starts with its parent's ids, which are
  removed here. An id from any other shard is a violation by itself."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.tools.logging :refer [warn]]
   [elle.list-append :as list-append]
   [gossip-rs.checker.subhistory :as subhistory]
   [gossip-rs.history :as h]
   [jepsen.checker :as checker]
   [jepsen.history :as history]
   [jepsen.store :as store])
  (:import
   (jepsen.history Op)))

(defn- appended-id
  [call]
  (when (= :checkpoint (:f call))
    (last (:ids (:in call)))))

(defn- list-reads
  "Each call that returned lists, as [call {shard ids}]."
  [calls]
  (concat (for [call (filter h/grant? calls)]
            [call {(h/shard call) (:ids (:out call))}])
          (for [records (partition-by (comp :from first) (h/records calls))]
            [(ffirst records)
             (into {} (map (comp (juxt :shard :ids) second)) records)])))

(defn- ^:check foreign-ids
  [writers reads]
  (let [roots (update-vals writers h/root)]
    (for [[call lists] reads
          [shard ids]  lists
          :let         [foreign (remove (comp #{(h/root shard)} roots) ids)]
          :when        (seq foreign)]
      (h/violation "L"
                   (str shard ": shows checkpoints that no worker wrote to it: "
                        (str/join ", " foreign))
                   call))))

(defn- transactions
  [writers appends reads]
  (vec (concat
         (for [call appends]
           (assoc call :f :txn, :value [[:append (h/shard call) (appended-id call)]]))
         (for [[call lists] reads]
           (assoc call
                  :f :txn
                  :value (vec (for [[shard ids] lists]
                                [:r shard (filterv #(= shard (writers %)) ids)])))))))

(defn- analyze
  [txns & {:as opts}]
  (let [history (subhistory/history txns)]
    ;; Builds the index outside of Elle's folds, as `subhistory/history` does.
    (history/get-index history 0)
    (list-append/check (assoc opts :consistency-models [:strict-serializable]) history)))

(defn- draw!
  "A second pass, because Elle throws if it cannot draw, for example without Graphviz."
  [txns directory]
  (try
    ;; Graphviz can take minutes for a larger graph.
    (analyze txns :directory (str directory), :max-plot-bytes 8192)
    (catch Exception e
      (warn "could not draw Elle's anomalies:" (ex-message e)))))

(defn- ^:check anomaly-violations
  "One violation for each type of anomaly, with the calls of its first instance."
  [txns {:keys [valid? anomalies]}]
  (when (false? valid?)
    ;; Elle also lists what it could not decide, even beside real anomalies.
    (for [[type [anomaly]] (dissoc anomalies :cycle-search-timeout :empty-transaction-graph)]
      (->> (tree-seq coll? seq anomaly)
           (keep #(when (instance? Op %) (txns (:process %))))
           distinct
           (take 8)
           (apply h/violation "L" (str "checkpoint lists show " (name type)))))))

(defn check
  "Stores the transactions and explains anomalies in the run's `folder`, unless that is nil."
  [history folder]
  (let [calls   (h/merge-retries (h/calls history))
        appends (filter appended-id calls)
        writers (into {} (map (juxt appended-id h/shard)) appends)
        reads   (list-reads calls)
        txns    (transactions writers appends reads)
        foreign (vec (foreign-ids writers reads))
        result  (if (some h/ok? appends)
                  (analyze txns)
                  {:valid? :unknown, :cause "no checkpoint succeeded", :too-little-evidence? true})
        found   (into foreign (anomaly-violations txns result))]
    (subhistory/store! (subhistory/history txns) folder "elle.edn")
    (when (and folder (false? (:valid? result)))
      (draw! txns (io/file folder "elle")))
    (cond-> (assoc result
                   :transactions (count txns)
                   :foreign foreign
                   :violations found
                   :summary (str/join "; " (cons (str (count txns) " transactions")
                                                 (map name (:anomaly-types result)))))
      (seq foreign) (assoc :valid? false))))

(defn checker
  []
  (reify checker/Checker
    (check [_ test history _]
      (check history (.getCanonicalPath (store/path! test))))))
