(ns gossip-rs.service
  "The service in a few lines, as the .proto files describe it: one value, which each call changes at once. `bug` plants a mistake, so that tests see who
  finds it. Leases run on the time of the operations.")

(defn- refuse! [reason] (throw (ex-info (name reason) {:reason reason})))

(defn- shown [shard {:keys [start end status fence worker deadline cursor ids]}]
  {:shard shard, :start start, :end end, :status status, :fence fence, :worker worker, :deadline deadline, :cursor cursor, :ids (vec ids)})

(defn- fresh [run {:keys [start end]} more] (merge {:run run, :start start, :end end, :status :active, :fence 0} more))

(defn- grant
  [{:keys [now bug] :as state} shard {:keys [worker]}]
  (let [{:keys [fence deadline status]} (get-in state [:shards shard])
        deadline? (and deadline (< now deadline) (not= :lease-ignored bug))]
    (cond (and (not= :active status) (not= :done-is-granted bug)) (refuse! (if (= :parked status) :shard-parked :shard-terminal))
          deadline?                                               (refuse! :lease-held))
    (let [state (update-in state [:shards shard] merge {:fence (cond-> fence (not= :fence-kept bug) inc), :worker worker, :deadline (+ now 2000), :status :active})]
      [state (merge (select-keys (shown shard (get-in state [:shards shard])) [:shard :start :end :fence :cursor :ids :worker])
                    {:granted now, :deadline (+ now 2000), :believed-until (* 1000000 (+ now 1800))})])))

(defn- write
  "The shard of a lease that may write."
  [{:keys [now bug shards]} {:keys [shard fence worker]}]
  (let [{:keys [status deadline] :as there} (shards shard)]
    (cond (nil? there)                                               (refuse! :shard-not-found)
          (not= :active status)                                      (refuse! :shard-terminal)
          (and (not= fence (:fence there)) (not= :fence-free bug))   (refuse! :fence-mismatch)
          (and (not (and deadline (< now deadline))) (not= :fence-free bug)) (refuse! :lease-expired)
          (and (not= worker (:worker there)) (not= :fence-free bug)) (refuse! :not-owner)
          :else                                                      there)))

(defn- unfinished [state run] (seq (filter #(and (= run (:run (val %))) (#{:active :parked} (:status (val %)))) (:shards state))))

(defn- end-run
  [{:keys [bug runs] :as state} run status]
  (cond (not (runs run))                                                            (refuse! :run-not-found)
        (not= :active (runs run))                                                   (refuse! :run-ended)
        (and (= :done status) (unfinished state run) (not= :ends-unfinished bug))   (refuse! :run-unfinished))
  (reduce (fn [state [shard _]] (update-in state [:shards shard] merge {:status :cancelled, :deadline nil, :worker nil}))
          (assoc-in state [:runs run] status)
          (when (not= :done status) (unfinished state run))))

(defn- perform
  "[state answer] of a call that is not known yet."
  [{:keys [shards runs bug] :as state} {:keys [f value]}]
  (let [{:keys [shard run cursor ids cuts at]} value
        change  (fn [more] (write state value) [(update-in state [:shards shard] merge more) nil])
        gone    {:worker nil, :deadline nil}
        child   #(str (re-find #"^[^~]*" shard) "~" (+ % (* 10 (count (:log state)))))]
    (case f
      :create-run     [(assoc-in state [:runs run] :open) nil]
      :register       [(-> (assoc-in state [:runs run] :active) (update :shards into (for [s (:shards value)] [(:shard s) (fresh run s nil)]))) nil]
      :acquire        (if (shards shard) (grant state shard value) (refuse! :shard-not-found))
      :claim          (let [free (for [[shard {:keys [status deadline] :as there}] shards
                                       :when (and (= run (:run there)) (= :active status) (not (and deadline (< (:now state) deadline))))] shard)]
                        (cond (not (runs run))  (refuse! :run-not-found)
                              (empty? free)     (refuse! :no-shard-free)
                              :else             (grant state (first (sort free)) value)))
      :renew          (let [[state] (change {:deadline (+ 2000 (:now state))})]
                        [state {:granted (:now state), :deadline (+ 2000 (:now state)), :believed-until (* 1000000 (+ 1800 (:now state)))}])
      :checkpoint     (let [there (write state value)]
                        (cond (and (:cursor there) (neg? (compare cursor (:cursor there))))        (refuse! :cursor-regression)
                              (and (:end there) (<= 0 (compare cursor (:end there))))         (refuse! :cursor-out-of-range)
                              (= :write-lost bug)                                                  [state nil]
                              :else                                                                (change {:cursor cursor, :ids ids})))
      :release        (change gone)
      :park           (change (assoc gone :status :parked))
      :complete       (change (assoc gone :status :done))
      :unpark         (if (= :parked (:status (shards shard)))
                        [(update-in state [:shards shard] merge {:status :active, :fence (inc (:fence (shards shard)))}) {:fence (inc (:fence (shards shard)))}]
                        (refuse! :shard-not-parked))
      :split-replace  (let [{:keys [start end run] :as there} (write state value)
                            edges    (concat [start] (cond-> cuts (= :cut-lost bug) (update 0 str "00")) [end])
                            children (map-indexed (fn [i [from to]] {:shard (child i), :start from, :end to})
                                                  (map vector (cons start (rest (butlast edges))) (concat cuts [end])))]
                        [(-> (update-in state [:shards shard] merge gone {:status :split})
                             (update :shards into (map-indexed (fn [i c] [(:shard c) (fresh run c (when (zero? i) (select-keys there [:cursor :ids])))]) children)))
                         {:children (vec children)}])
      :split-residual (let [{:keys [end run]} (write state value), rest {:shard (child 0), :start at, :end end}]
                        [(-> (assoc-in state [:shards shard :end] at) (assoc-in [:shards (:shard rest)] (fresh run rest nil))) {:residual rest}])
      :complete-run   [(end-run state run :done) nil]
      :fail-run       [(end-run state run :failed) nil]
      :cancel-run     [(end-run state run :cancelled) nil]
      :delete-run     (cond (not (runs run))                                              (refuse! :run-not-found)
                            (and (= :active (runs run)) (not= :live-run-deleted bug))     (refuse! :run-not-ended)
                            :else [(-> (update state :runs dissoc run) (update :shards #(into {} (remove (fn [[_ s]] (= run (:run s)))) %))) nil])
      :read-shard     [state (if (shards shard) (shown shard (shards shard)) (refuse! :shard-not-found))]
      :read-run       [state (if (runs run)
                               {:status (runs run), :shards (vec (for [[shard there] (sort-by key shards), :when (= run (:run there))] (shown shard there)))}
                               (refuse! :run-not-found))]
      :unfinished     [state {:active (count (filter #(= :active (:status (val %))) (unfinished state run)))
                              :parked (keep (fn [[shard s]] (when (= :parked (:status s)) shard)) (unfinished state run))
                              :runs   (for [[other status] runs, :when (not= run other)] {:run other, :ended? (not= :active status)})}]
      (:section :publish :read-view) [state nil])))

(def rules
  "This stand-in's own rules, in the form that `gossip-verify plan` uses for the real service."
  {:drift-margin-ppm 100000, :lease-lost #{:fence-mismatch :lease-expired :not-owner :shard-terminal :shard-parked :run-ended}})

(defn service
  "A function of context and operation, for `jepsen.generator.test/simulate`. Every `lose`th answer is lost."
  [& {:keys [bug lose]}]
  (let [state (atom {:runs {}, :shards {}, :log {}, :bug bug}), calls (atom 0)]
    (fn [_ {:keys [process f value time] :as op}]
      (let [end (+ time 3000000), id (:op-id value), known (get-in @state [:log id])]
        (if (or (= :nemesis process) (nil? f))
          (assoc op :time end)
          (try (let [[next answer] (cond (nil? known)                            (perform (assoc @state :now (quot time 1000000)) op)
                                         (= [f value] (first known))             [@state (second known)]
                                         :else                                   (refuse! :op-id-conflict))]
                 (reset! state (cond-> next id (assoc-in [:log id] [[f value] answer])))
                 (if (and lose id (zero? (mod (swap! calls inc) lose)))
                   (assoc op :type :info, :time end, :error [:timeout ""])
                   (assoc op :type :ok, :time end, :value (cond-> (merge value answer) (= :section f) (assoc :entered time, :left (inc time))))))
               (catch clojure.lang.ExceptionInfo e
                 (assoc op :type :fail, :time end, :error [(:reason (ex-data e)) ""]))))))))
