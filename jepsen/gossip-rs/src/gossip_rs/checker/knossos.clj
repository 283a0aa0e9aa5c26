(ns gossip-rs.checker.knossos
  "Checks with Knossos that each shard is linearizable, including its refusals."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.tools.logging :refer [info warn]]
   [gossip-rs.checker.model :as shard]
   [gossip-rs.checker.shard-history :as shard-history]
   [gossip-rs.checker.subhistory :as subhistory]
   [gossip-rs.history :as h]
   [jepsen.checker :as checker]
   [jepsen.store :as store]
   [knossos.linear.report :as report]
   [knossos.memory :as memory]
   [knossos.model :as model]
   [knossos.model.memo :as memo]
   [knossos.search :as search]
   [knossos.wgl :as wgl])
  (:import
   (knossos.model Model)))

(defrecord Shard [state]
  Model
  (step [_ op]
    (let [result (shard/step state (:f op) (:value op))]
      (if (string? result)
        (model/inconsistent result)
        (->Shard result))))

  Object
  (toString [_]
    (shard/describe state)))

(defn- draw!
  "Draws an anomaly. Returns the picture's path in the run's folder, or nil."
  [directory shard history analysis]
  (let [file (io/file directory (str (str/replace shard #"[^\w~.-]" "_") ".svg"))]
    (try
      (io/make-parents file)
      (report/render-analysis! history (update analysis :final-paths #(take 10 %)) file)
      (str (.getName (io/file directory)) "/" (.getName file))
      (catch Throwable e
        (warn e "could not draw the anomaly of" shard)))))

(defn- explanation
  "Why the model rejects the operation that no order explains."
  [{:keys [op final-paths]}]
  (->> (take 100 final-paths)
       (sort-by count)
       (map last)
       (some #(when (= (:process op) (:process (:op %)))
                (:msg (:model %))))))

(defn- analyze
  "`wgl/analysis` would leave a thread behind for each shard, and would not stop a
  search that has timed out."
  [model history timeout-ms]
  ;; Knossos tries to enumerate a model's states, but fences are unbounded.
  (with-redefs [memo/memo (fn [model history] {:model model, :history history})]
    (let [running  (wgl/start-analysis model history)
          unwatch! (memory/on-low-mem! #(search/abort! running :out-of-memory))]
      (try
        (search/results running timeout-ms {:valid? :unknown})
        (finally
          (search/abort! running :timeout)
          (unwatch!))))))

(defn- check-shard
  [shard ops root? timeout-ms directory]
  (let [history  (subhistory/history ops)
        analysis (analyze (->Shard (shard/init root?)) history timeout-ms)]
    (if (false? (:valid? analysis))
      (let [{:keys [f call]} (ops (:process (:op analysis)))]
        (assoc (h/violation "L"
                            (str shard ": no order explains this "
                                 (when (= :refusal f) "refused ") (name (:f call))
                                 (some->> (explanation analysis) (str ": ")))
                            call)
               :valid? false
               :picture (some-> directory (draw! shard history analysis))))
      (select-keys analysis [:valid?]))))

(defn- summary
  [{:keys [checked longest anomalies unknown]}]
  (str checked " shards, at most " longest " operations each"
       (when (seq unknown)
         (str "; timed out on " (count unknown) ": " (str/join ", " (take 10 unknown))))
       (some->> (vals anomalies) (some :picture) (str "; see "))))

(defn- roots
  [calls]
  (set (for [call  calls
             :when (= :register (:f call))
             root  (:shards (:in call))]
         (:shard root))))

(defn- check-shards
  "Returns {shard result}. Drawing is slow, so only three anomalies are drawn."
  [shards roots timeout-ms directory]
  (let [pictures (volatile! 0)]
    (reduce (fn [results [shard ops]]
              (let [result (h/attempt #(check-shard shard ops (contains? roots shard) timeout-ms
                                                    (when (< @pictures 3) directory)))
                    done   (inc (count results))]
                (when (false? (:valid? result))
                  (vswap! pictures inc))
                (when (zero? (mod done 5000))
                  (info "Knossos has checked" done "of" (count shards) "shards"))
                (assoc results shard result)))
            (sorted-map)
            shards)))

(defn check
  "Gives each shard `timeout-ms`. It draws anomalies into `directory`, unless that is nil."
  [history timeout-ms directory]
  (let [calls     (h/calls history)
        shards    (shard-history/by-shard calls)
        results   (check-shards shards (roots calls) timeout-ms directory)
        having    (fn [verdict] (filter #(= verdict (:valid? (val %))) results))
        anomalies (into (sorted-map) (having false))
        unknown   (mapv key (having :unknown))
        decided?  (and (seq results) (empty? unknown))
        result    {:valid?     (h/verdict anomalies decided?)
                   :checked    (count results)
                   :longest    (reduce max 0 (map count (vals shards)))
                   :anomalies  anomalies
                   :unknown    unknown
                   :violations (vec (vals anomalies))}]
    (assoc result
           :summary (summary result)
           :error (some :error (vals results))
           :too-little-evidence? (empty? results))))

(defn checker
  []
  (reify checker/Checker
    (check [_ test history _]
      (check history 20000 (store/path test "knossos")))))
