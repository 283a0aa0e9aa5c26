(ns gossip-rs.checker.elle
  "Checkpoint histories against strict serializability, with Elle.

  A checkpoint's token lists the ids of all checkpoints before it. So a shard is a list: a checkpoint appends its own id, and grants and reads
  show the whole. A child of a split begins with its parent's ids, which are no appends of its own: they are cut off here. An id that no worker
  appended to the shard or to one that it comes from is a violation by itself."
  (:require [clojure.string :as str]
            [elle.list-append :as list-append]
            [gossip-rs.history :as h :refer [ok?]]
            [jepsen.checker :as checker]
            [jepsen.history :as history]
            [jepsen.store :as store]))

(defn- root "A split names its children after the root." [shard] (first (str/split shard #"~")))

(defn- appends [calls] (filter #(and (= :checkpoint (:f %)) (seq (:ids (:in %)))) calls))

(defn- sights
  "[call {shard ids}] of each answer that shows lists."
  [calls]
  (concat (for [{:keys [f out] :as call} calls, :when (and (ok? call) (#{:acquire :claim} f))] [call {(:shard out) (:ids out)}])
          (for [[call records] (group-by first (h/records calls))]
            [call (into {} (for [[_ {:keys [shard ids]}] records] [(or shard (h/shard-of call)) ids]))])))

(defn- foreign
  "Violations: ids in a list that no worker can have appended to it."
  [owners sights]
  (for [[call lists] sights, [shard ids] lists
        :let  [strangers (remove #(= (root shard) (some-> (owners %) root)) ids)]
        :when (seq strangers)]
    {:message (str shard ": shows checkpoints that no worker wrote: " (str/join ", " strangers)), :at [(h/place call)]}))

(defn- transactions
  [owners calls sights]
  (concat (for [call (appends calls)] [call [[:append (h/shard-of call) (peek (:ids (:in call)))]]])
          (for [[call lists] sights]
            [call (vec (for [[shard ids] lists] [:r shard (filterv #(= shard (owners %)) ids)]))])))

(defn- as-history
  [txns]
  (->> (for [[process [call txn]] (map-indexed vector txns)
             [place type]         [[(:from call) :invoke] [(:to call) (:type call)]]]
         [place {:process process, :type type, :f :txn, :value txn, :call (h/place call)}])
       (sort-by first)
       (map-indexed (fn [index [_ op]] (assoc op :index index, :time index)))
       history/history
       ; Elle asks for the indexes inside of folds. Where there are two processors the pool would wait for itself.
       history/ensure-pair-index))

(defn check-ops
  "`directory`: where anomalies are explained, or nil."
  [ops directory]
  (let [calls   (h/merged (h/calls ops))
        owners  (into {} (for [call (appends calls)] [(peek (:ids (:in call))) (h/shard-of call)]))
        sights  (sights calls)
        txns    (as-history (transactions owners calls sights))
        _       (when (pos? (count txns)) (history/get-index txns 0))
        result  (if (some ok? (appends calls))
                  (list-append/check (cond-> {:consistency-models [:strict-serializable]} directory (assoc :directory directory)) txns)
                  {:valid? :unknown, :cause "no checkpoint was accepted"})
        foreign (vec (foreign owners sights))
        places  (->> (vals (:anomalies result)) (tree-seq coll? seq) (keep #(when (map? %) (:call %))) distinct sort (take 8) vec)]
    (cond-> (assoc result :transactions (quot (count txns) 2), :foreign foreign)
      (seq foreign)            (assoc :valid? false)
      (:anomaly-types result)  (assoc :at places))))

(defrecord Checker []
  checker/Checker
  (check [_ test history opts]
    (check-ops history (.getCanonicalPath (store/path! test (:subdirectory opts) "elle")))))
