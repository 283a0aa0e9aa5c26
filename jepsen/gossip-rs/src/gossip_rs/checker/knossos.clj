(ns gossip-rs.checker.knossos
  "Checks with Knossos that each shard, and each run's status, is linearizable,
  including the refusals.

  Most responses name their place in the log. If those places agree with real time,
  a model accepts these operations only in that order, and Knossos searches for the
  places of the others. Otherwise it searches for all."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.tools.logging :refer [info warn]]
   [gossip-rs.checker.model :as shard]
   [gossip-rs.checker.outcomes :as outcomes]
   [gossip-rs.checker.run-model :as run]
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

(def ^:private specifications
  {:shard {:step shard/step, :describe shard/describe}
   :run   {:step run/step, :describe run/describe}})

(def ^:private out-of-turn
  "an earlier log entry must come first")

(defrecord Subject [kind state turn]
  Model
  (step [_ op]
    (let [value  (:value op)
          result (if (= turn (:turn value turn))
                   ((:step (specifications kind)) state (:f op) value)
                   out-of-turn)]
      (if (string? result)
        (model/inconsistent result)
        (->Subject kind result (cond-> turn (:turn value) inc)))))

  Object
  (toString [_]
    ((:describe (specifications kind)) state)))

(defn- with-turns
  "Numbers the operations that have a place in the log."
  [ops]
  (let [placed (filter (comp :order ops) (range (count ops)))]
    (reduce (fn [ops [turn position]]
              (assoc-in ops [position :value :turn] turn))
            ops
            (map-indexed vector (sort-by (comp (juxt :order :from) ops) placed)))))

(defn- draw!
  "Draws an anomaly. Returns the picture's path in the run's folder, or nil."
  [folder shard history analysis]
  (let [path (str "knossos/" (subhistory/file-name shard "svg"))
        file (io/file folder path)]
    (try
      (io/make-parents file)
      (report/render-analysis! history (update analysis :final-paths #(take 10 %)) file)
      path
      (catch Throwable e
        (warn e "could not draw the anomaly of" shard)))))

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

(defn- culprit
  "The operation that no order explains, and why the model rejects it. Knossos names
  the first one that it cannot complete, which may only be waiting for its turn."
  [ops {:keys [op final-paths]}]
  (let [refused (->> (take 100 final-paths)
                     (sort-by count)
                     (map last)
                     (filter #(h/ok? (ops (:process (:op %)))))
                     (remove #(= out-of-turn (:msg (:model %)))))
        step    (or (first (filter #(= (:process op) (:process (:op %))) refused))
                    (first refused))]
    [(ops (:process (or (:op step) op))) (:msg (:model step))]))

(defn- check-subject
  [{:keys [kind title init ops]} timeout-ms folder draw?]
  (let [history  (subhistory/history ops)
        analysis (analyze (->Subject kind init 0) history timeout-ms)]
    (subhistory/store! history folder "knossos" (subhistory/file-name title "edn"))
    (if (false? (:valid? analysis))
      (let [[{:keys [call]} why] (culprit ops analysis)]
        (assoc (h/violation "L"
                            (str title ": no order explains this "
                                 (when (:reason call) "refused ") (name (:f call))
                                 (some->> why (str ": ")))
                            call)
               :valid? false
               :picture (when (and folder draw?)
                          (draw! folder title history analysis))))
      (select-keys analysis [:valid?]))))

(defn- summary
  [{:keys [checked runs longest anomalies unknown]}]
  (str checked " shards and " runs " runs, at most " longest " operations each"
       (when (seq unknown)
         (str "; timed out on " (count unknown) ": " (str/join ", " (take 10 unknown))))
       (some->> (vals anomalies) (some :picture) (str "; see "))))

(defn- subjects
  "A shard's title has its run only if another run has a shard of that name."
  [calls outcomes]
  (let [shards (shard-history/by-shard calls outcomes)
        uses   (frequencies (map second (keys shards)))]
    (concat (for [[[run shard] subject] shards]
              (assoc subject
                     :kind :shard
                     :title (str (when (< 1 (uses shard)) (str run "/")) shard)))
            (for [[run subject] (run/by-run outcomes)]
              (assoc subject :kind :run, :title (str "run " run))))))

(defn- check-subjects
  "Returns {title result}. Drawing is slow, so only three anomalies are drawn."
  [subjects timeout-ms folder]
  (let [pictures (volatile! 0)]
    (reduce (fn [results subject]
              (let [result (h/attempt #(check-subject subject timeout-ms folder (< @pictures 3)))
                    done   (inc (count results))]
                (when (false? (:valid? result))
                  (vswap! pictures inc))
                (when (zero? (mod done 5000))
                  (info "Knossos has checked" done "of" (count subjects) "shards and runs"))
                (assoc results (:title subject) result)))
            (sorted-map)
            subjects)))

(defn- order-violation
  [[earlier later]]
  (h/violation "L"
               (str "the response to this " (name (:f earlier))
                    " is from before the log entry of a " (name (:f later))
                    " that had already returned")
               earlier
               later))

(defn check
  "Gives each shard and run `timeout-ms`. It stores their histories and draws anomalies
  in the run's `folder`, unless that is nil."
  [history timeout-ms folder]
  (let [calls      (h/calls history)
        outcomes   (outcomes/outcomes calls)
        misordered (some-> (outcomes/misordered outcomes) order-violation)
        subjects   (cond->> (subjects calls outcomes)
                     (not misordered) (map #(update % :ops with-turns)))
        kinds      (frequencies (map :kind subjects))
        results    (check-subjects subjects timeout-ms folder)
        having     (fn [verdict] (filter #(= verdict (:valid? (val %))) results))
        anomalies  (into (sorted-map) (having false))
        violations (cond-> (vec (vals anomalies))
                     misordered (conj misordered))
        unknown    (mapv key (having :unknown))
        decided?   (and (:shard kinds) (empty? unknown))
        result     {:valid?     (h/verdict violations decided?)
                    :checked    (:shard kinds 0)
                    :runs       (:run kinds 0)
                    :longest    (reduce max 0 (map (comp count :ops) subjects))
                    :anomalies  anomalies
                    :unknown    unknown
                    :violations violations}]
    (assoc result
           :summary (summary result)
           :error (some :error (vals results))
           :too-little-evidence? (nil? (:shard kinds)))))

(defn checker
  []
  (reify checker/Checker
    (check [_ test history _]
      (check history 20000 (store/path test)))))
