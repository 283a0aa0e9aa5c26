(ns gossip-rs.workload
  "The workloads, and what one worker does in them: `attempt` says what it tries next, `learn` takes in how that ended. Pure.

  All workloads have the same worker and differ in what it tries, by weight, without a lease (`:idle`) and with one (`:held`). `:window` shards
  are fought for at a time, so that no shard's history gets too long for Knossos. `:wait` percent of the grants that are asked for stand in
  line. What is drawn depends on the seed, the worker and how much it has tried, and on nothing else.

  Keys are four bytes in hex. Each checkpoint carries an id of its own behind all ids that the shard has seen: a list, which Elle judges."
  (:require [clojure.string :as str])
  (:import (java.util SplittableRandom)))

(def catalogue
  [{:name "shard-acquisition", :does "workers take whatever is free, work a little, and give it back or finish it"
    :window 6, :wait 20, :idle {:claim 55, :acquire 35, :read-shard 10}
    :held {:checkpoint 50, :release 35, :complete 2, :read-shard 10, :wrong-cursor 3}}
   {:name "lease-exclusivity", :does "many workers fight for few shards, and enter sections that only their belief protects"
    :window 4, :wait 50, :idle {:acquire 70, :stale 10, :replay 8, :conflict 4, :read-shard 8}
    :held {:section 25, :checkpoint 30, :renew 15, :release 18, :stale 6, :replay 4, :conflict 2, :wrong-cursor 3}}
   {:name "checkpoint-fence", :does "cursors are moved by holders, by those who lost their lease, and by replays"
    :window 5, :wait 30, :idle {:acquire 60, :stale 15, :replay 8, :conflict 5, :read-shard 12}
    :held {:checkpoint 55, :renew 8, :release 8, :stale 8, :replay 6, :conflict 3, :read-shard 12, :wrong-cursor 6}}
   {:name "split-correctness", :does "shards are split while others read, finish and fight for them"
    :window 4, :wait 10, :idle {:acquire 45, :claim 35, :read-shard 10, :replay 6, :stale 4}
    :held {:checkpoint 25, :split-replace 15, :split-residual 18, :complete 17, :release 15, :read-shard 10, :wrong-cursor 4}}
   {:name "concurrent-acquisition", :does "all workers want the same shard at the same moment"
    :window 1, :wait 60, :idle {:acquire 88, :read-shard 8, :stale 4}
    :held {:section 35, :release 40, :checkpoint 15, :renew 10}}
   {:name "crash-recovery", :does "a steady stream of writes that must survive every crash"
    :window 8, :wait 10, :idle {:claim 40, :acquire 40, :unpark 10, :read-shard 10}
    :held {:checkpoint 50, :complete 12, :release 15, :park 8, :split-replace 5, :split-residual 5, :renew 5, :wrong-cursor 3}}
   {:name "full-partition", :does "leases on both sides of a cut between a majority and the rest"
    :window 5, :wait 30, :idle {:acquire 65, :read-shard 25, :stale 10}
    :held {:checkpoint 35, :section 15, :renew 15, :release 15, :read-shard 15, :stale 5, :wrong-cursor 3}}
   {:name "asymmetric-partition", :does "the same, with messages that pass one way only"
    :window 5, :wait 10, :idle {:acquire 65, :read-shard 25, :stale 10}
    :held {:checkpoint 35, :section 15, :renew 15, :release 15, :read-shard 15, :stale 5, :wrong-cursor 3}}
   {:name "process-pause", :does "holders and leaders stand still past a deadline, and go on as if nothing had happened"
    :window 5, :wait 30, :idle {:acquire 55, :claim 20, :stale 15, :read-shard 10}
    :held {:checkpoint 40, :section 20, :renew 12, :release 12, :complete 2, :stale 10, :wrong-cursor 3}}
   {:name "gossip-convergence", :does "each node is asked what it sees of the others, while leaders and leases move"
    :window 5, :wait 10, :idle {:acquire 70, :claim 20, :read-shard 10}, :held {:checkpoint 55, :release 45}, :watch-interval-s 0.25}
   {:name "full-lifecycle", :does "everything that the service can do, also on runs that are cancelled, failed and deleted on the way"
    :window 6, :wait 20, :idle {:acquire 40, :claim 25, :unpark 10, :read-shard 8, :stale 7, :replay 7, :conflict 3}
    :held {:checkpoint 35, :section 8, :renew 10, :release 12, :complete 10, :park 5, :split-replace 5, :split-residual 5, :stale 4, :replay 4
           :conflict 2, :wrong-cursor 3}
    :lives? true}
   {:name "scan-exactly-once", :does "scanners on all nodes share scans; killed and stopped, they must report each secret once"
    :window 4, :wait 10, :idle {:claim 50, :acquire 40, :read-shard 10}, :held {:checkpoint 68, :release 30, :complete 2}, :scans? true}])

(def by-name (into {} (map (juxt :name identity)) catalogue))

;; Draws

(defn dice
  "A source of draws for these numbers and names, and for no others."
  ^SplittableRandom [& words]
  (SplittableRandom. (reduce #(unchecked-add (unchecked-multiply (long %1) 6364136223846793005) (if (int? %2) (long %2) (long (hash %2)))) 1 words)))
(defn- below [^SplittableRandom dice n] (.nextLong dice (long n)))
(defn- pick [dice items] (nth (vec items) (below dice (count items))))
(defn op-id [^SplittableRandom dice] (format "%016x%016x" (.nextLong dice) (.nextLong dice)))

(defn- weighted [dice weights]
  (let [at (below dice (reduce + (vals weights)))]
    (reduce (fn [sum [kind weight]] (if (< at (+ sum weight)) (reduced kind) (+ sum weight))) 0 (sort weights))))

;; Keys

(def ^:private keys-in-all 4294967296)

(defn- hex-key [n] (when (< 0 n keys-in-all) (format "%08x" n)))
(defn- number [otherwise k] (if k (Long/parseLong k 16) otherwise))

(defn roots
  "n shards of a run that tile all keys."
  [run n]
  (let [edge #(hex-key (quot (* % keys-in-all) n))]
    (mapv (fn [i] {:shard (str run "-" i), :start (edge i), :end (edge (inc i))}) (range n))))

(def ^:private ops-for-a-shard 80)

(def max-roots
  "The most shards that a run can be registered with."
  10000)

(defn root-count
  "How many roots the main run needs for so many operations."
  [workload operations]
  (let [{:keys [window]} (by-name workload)]
    (* window (long (Math/ceil (/ (inc operations) (* window ops-for-a-shard)))))))

(defn- window-at
  "The roots that are fought for at a time, in nanoseconds."
  [{:keys [window rate roots]} time]
  (let [stage (long (/ (* rate time) 1e9 window ops-for-a-shard))]
    (map :shard (take window (drop (min (* window stage) (- (count roots) window)) roots)))))

;; What is tried

(defn- under [{:keys [shard worker fence]} id more] (merge {:shard shard, :worker worker, :fence fence, :op-id id} more))

(defn- checkpoint
  "A write under a lease, which may be lost: some keys further, or at `key`."
  ([{:keys [cursor start end] :as lease} id own step]
   (let [done (number (number 0 start) cursor)]
     (checkpoint lease id own step (hex-key (max 1 (min (+ done 1 step) (max done (dec (number keys-in-all end)))))))))
  ([lease id own _ key]
   {:f :checkpoint, :value (under lease id {:cursor key, :ids (conj (vec (:ids lease)) own)})}))

(defn- wrong-key
  "One that must be refused: behind what is done, or past the end."
  [{:keys [cursor start end]}]
  (if (and cursor (< (number 0 start) (dec (number 0 cursor)))) (hex-key (dec (number 0 cursor))) end))

(defn- cuts
  "n keys between the cursor and the end; nil where there is no room."
  [{:keys [cursor start end]} n]
  (let [low (number (number 0 start) cursor), room (- (number keys-in-all end) low)]
    (when (< 64 room) (mapv #(hex-key (+ low (quot (* room %) (inc n)))) (range 1 (inc n))))))

(defn- attempt
  "An operation of this kind; nil where what it needs is not there."
  [{:keys [run wait lease-ms] :as plan} {:keys [worker thread tried lease past done born parked gone]} kind dice time]
  (let [id    (op-id dice)
        own   (+ (* 1000000 (inc thread)) tried)
        step  (below dice 1000)
        asked (fn [f value] (cond-> {:f f, :value (assoc value :worker worker, :op-id id)} (< (below dice 100) wait) (assoc :wait-ms (quot lease-ms 2))))
        shard #(some->> (seq (remove gone (concat (take-last 3 born) (window-at plan time)))) (pick dice))
        old   (fn [items] (when (seq items) (pick dice items)))]
    (case kind
      :acquire        (some->> (shard) (hash-map :shard) (asked :acquire))
      :claim          (asked :claim {:run run})
      :read-shard     (some->> (shard) (hash-map :shard) (hash-map :f :read-shard :value))
      :unpark         (some->> (old parked) (assoc {:op-id id} :shard) (hash-map :f :unpark :value))
      :stale          (some-> (old past) (checkpoint id own step))
      :replay         (old done)
      ; A caller's bug: another request under an op id that was answered.
      :conflict       (some-> (old done) (update :value #(if (:fence %) (update % :fence inc) (update % :worker str "x"))))
      :section        {:f :section, :value (assoc (select-keys lease [:shard :worker :fence :believed-until]) :hold-ms (+ 100 (quot step 5)))}
      :checkpoint     (checkpoint lease id own step)
      :wrong-cursor   (some->> (wrong-key lease) (checkpoint lease id own step))
      :park           {:f :park, :value (under lease id {:reason "the workload says so"})}
      :split-replace  (some->> (cuts lease (inc (rem step 3))) (hash-map :cuts) (under lease id) (hash-map :f :split-replace :value))
      :split-residual (some->> (first (cuts lease 1)) (hash-map :at) (under lease id) (hash-map :f :split-residual :value))
      (:renew :release :complete) {:f kind, :value (under lease id {})})))

(defn worker [thread]
  {:thread thread, :worker (str "w" thread), :tried 0, :lease nil, :past [], :done [], :born [], :parked #{}, :gone #{}, :fences {}, :lost nil})

(defn next-op
  "[op worker]: what the worker tries at this time. A request without an answer is sent until it has one."
  [{:keys [seed idle held] :as plan} {:keys [thread tried lease lost] :as state} time]
  (let [dice (dice seed thread tried)
        kind (weighted dice (if lease held idle))]
    [(or lost
         (some #(attempt plan state % dice time) [kind :acquire :claim]))
     (assoc state :tried (inc tried), :lost nil)]))

(defn run-of [shard] (second (re-matches #"(.*)-\d+" (first (str/split shard #"~")))))

(defn in-full
  "An operation with all that its request carries, so that a judge can replay the log."
  [{:keys [lease-ms]} {:keys [f value] :as op}]
  (cond-> op
    (and (:shard value) (not (:run value))) (assoc-in [:value :run] (run-of (:shard value)))
    (#{:acquire :claim :renew} f)           (assoc-in [:value :lease-ms] lease-ms)
    (= :register f)                         (assoc-in [:value :start?] true)
    (#{:fail-run :cancel-run} f)            (assoc-in [:value :reason] "the workload says so")))

;; What is learnt

(def ^:private leaves #{:release :complete :park :split-replace})
(def ^:private replayable #{:acquire :claim :checkpoint :release :complete :split-replace :split-residual})

(defn- remember [items x] (vec (take-last 4 (conj (vec (remove #{x} items)) x))))

(defn- wrote
  "The lease under which a checkpoint was made knows of it, held or lost: what is written under it next must go on from there."
  [state {:keys [shard fence ids cursor]} ok?]
  (let [learn #(cond-> % (and (= [shard fence] [(:shard %) (:fence %)]) (< (count (:ids %)) (count ids))) (merge {:ids ids} (when ok? {:cursor cursor})))]
    (-> state (update :lease learn) (update :past (partial mapv learn)))))

(defn- granted
  "A replayed grant may be long over: only a newer one than any before is held."
  [{:keys [worker lease fences] :as state} {:keys [shard fence] :as value}]
  (cond-> state
    (and (= worker (:worker value)) (< (fences shard -1) fence))
    (-> (cond-> lease (update :past remember lease))
        (assoc :lease (select-keys value [:shard :worker :fence :cursor :start :end :ids :believed-until]))
        (assoc-in [:fences shard] fence))))

(defn learn
  "The worker after an operation came to an end. `asked` is what it had tried."
  [{:keys [lease-lost]} {:keys [lease] :as state} asked {:keys [type f value error]}]
  (let [{:keys [shard]} value
        reason (first error)
        ours?  (and lease (= (select-keys lease [:shard :fence :worker]) (select-keys value [:shard :fence :worker])))
        over?  (and ours? (if (= :fail type) (lease-lost reason) (leaves f)))
        state  (cond-> state
                 over?                                             (-> (update :past remember lease) (assoc :lease nil))
                 (= :info type)                                    (assoc :lost asked)
                 (and (= :ok type) (replayable f))                 (update :done remember asked)
                 (and (= :checkpoint f) (not= :fail type))         (wrote value (= :ok type))
                 (or (= :shard-terminal reason)
                     (and (= :ok type) (#{:complete :split-replace} f))
                     (#{:done :split :cancelled} (:status value))) (update :gone conj shard)
                 (or (= :shard-parked reason)
                     (and (= :ok type) (= :park f))
                     (= :parked (:status value)))                  (update :parked conj shard)
                 (or (= :shard-not-parked reason)
                     (and (= :ok type) (= :unpark f)))             (update :parked disj shard))]
    (if (= :ok type)
      (case f
        (:acquire :claim) (granted state value)
        :renew            (cond-> state ours? (assoc-in [:lease :believed-until] (:believed-until value)))
        :split-residual   (cond-> (update state :born conj (:shard (:residual value))) ours? (assoc-in [:lease :end] (:at value)))
        :split-replace    (update state :born into (map :shard) (:children value))
        state)
      state)))
