(ns gossip-rs.generator
  "What a run does, from the registration to the final reads:

    1. a run is made, and its shards are registered
    2. the workers put load on it, until the time limit and the end of the schedule of faults
    3. every fault is ended, and every node must serve
    4. every shard is driven to its end, and every run is ended
    5. each node is asked for everything"
  (:require [gossip-rs.scan :as scan]
            [gossip-rs.workload :as workload]
            [jepsen.generator :as gen]))

(def main "The run that every workload has." "main")

;; Threads that remember. Jepsen asks again and throws answers away, so these are pure but for when they were asked first.

; `next` gives [op state], or nil for a thread that is done; `learn` the state after an operation. `due`: when each thread may go on, a
; thread's operations being `interval` nanoseconds apart.
(defrecord Threads [next learn states asked due interval]
  gen/Generator
  (op [this test ctx]
    (when (seq states)
      (if-let [free (seq (filter states (gen/free-threads ctx)))]
        (let [thread (apply min-key due (sort free))
              time   (max (:time ctx) (due thread))]
          (if-let [[op state] (next (states thread) time)]
            [(gen/fill-in-op (assoc op :process (gen/thread->process ctx thread), :time time) ctx)
             (assoc this :states (assoc states thread state), :asked (assoc asked thread op), :due (assoc due thread (+ time interval)))]
            (gen/op (assoc this :states (dissoc states thread)) test ctx)))
        [:pending this])))
  (update [this _ ctx {:keys [process type] :as event}]
    (let [thread (gen/process->thread ctx process)]
      (if (or (= :invoke type) (not (asked thread)))
        this
        (assoc this :asked (dissoc asked thread), :states (cond-> states (states thread) (update thread learn (asked thread) event)))))))

(defn- threads
  "`states`: {thread state}. `rate`: operations a second of them all."
  [rate next learn states]
  (let [interval (long (/ (* 1e9 (count states)) rate))]
    ; Not all at once at the start.
    (->Threads next learn states {} (into {} (map-indexed (fn [i thread] [thread (quot (* i interval) (count states))]) (keys states))) interval)))

(defn- planned-time
  [origin step]
  (+ origin (* 1000000 (:at step))))

; Emits the steps of a schedule, each `:at` milliseconds after `origin`. A step
; that ends a fault is as late as the step that began it, its `:begun-by`, so
; that a slow nemesis does not shorten faults.
(defrecord Timed [steps origin current delays]
  gen/Generator
  (op [this _ ctx]
    (when-let [[step & more] (seq steps)]
      (let [begun (swap! origin #(or % (:time ctx)))
            due   (+ (planned-time begun step) (get delays (:begun-by step) 0))
            op    (-> (select-keys step [:f :value :step])
                      (assoc :type :info, :time (max (:time ctx) due))
                      (gen/fill-in-op ctx))]
        (if (= :pending op)
          [:pending this]
          [op (assoc this :steps more, :current step)]))))

  (update [this _ _ event]
    (if (:step current)
      (assoc-in this [:delays (:step current)] (- (:time event) (planned-time @origin current)))
      this)))

; Runs `gen` until `end`, in nanoseconds since `origin`. Each of the nemesis's
; remaining `events` moves the end to its own time. After that it goes on until a
; lease is granted, which shows that the service survived the last fault, but for
; no more than `grace`. At `bound` it stops in any case.
(defrecord Lasting [gen origin end events grace bound granted?]
  gen/Generator
  (op [this test ctx]
    (let [begun (swap! origin #(or % (:time ctx)))
          over? (fn [time]
                  (let [elapsed (- time begun)]
                    (or (< bound elapsed)
                        (and (zero? events)
                             (or granted? (< (+ end grace) elapsed))))))]
      (when-not (over? (:time ctx))
        (when-let [[op gen] (gen/op gen test ctx)]
          (when (or (= :pending op) (not (over? (:time op))))
            [op (assoc this :gen gen)])))))

  (update [this test ctx {:keys [f type time process] :as event}]
    (let [elapsed (- time @origin)
          this    (assoc this :gen (gen/update gen test ctx event))]
      (cond (= :nemesis process)
            (assoc this :events (dec events), :end (max end elapsed))

            (and (zero? events) (= :ok type) (#{:acquire :claim} f) (< end elapsed))
            (assoc this :granted? true)

            :else
            this))))

; Runs `gen` until the latest views of all `nodes` are equal.
(defrecord Converging [gen nodes views]
  gen/Generator
  (op [this test ctx]
    (when-not (and (= (count nodes) (count views))
                   (apply = (vals views)))
      (when-let [[op gen] (gen/op gen test ctx)]
        [op (assoc this :gen gen)])))

  (update [this test ctx {:keys [f type value] :as event}]
    (cond-> (assoc this :gen (gen/update gen test ctx event))
      (and (= :ok type) (:final? value) (= :read-view f))
      (assoc-in [:views (:node value)] (:view value)))))

; Runs until an operation `f` gets a final answer.
(defrecord Settled [gen f done?]
  gen/Generator
  (op [this test ctx]
    (when-not done?
      (when-let [[op gen] (gen/op gen test ctx)] [op (assoc this :gen gen)])))
  (update [this test ctx {:keys [type error] :as event}]
    (assoc this
           :gen   (gen/update gen test ctx event)
           :done? (or done? (and (= f (:f event))
                                 (or (= :ok type) (contains? #{:run-not-found :run-ended :run-unfinished :run-not-ended} (first error))))))))

(defn- surely
  "This operation again and again until it has an answer that counts, for so many seconds."
  [seconds op]
  (gen/time-limit seconds (->Settled (gen/delay 0.1 (repeat op)) (:f op) false)))

; Ends `gen` if a node has crashed and the cluster did not recover. The run has
; failed then, and every further request would only time out.
(defrecord UnlessGivenUp [gen]
  gen/Generator
  (op [this test ctx]
    (when-not (some-> (:given-up? test) deref)
      (when-let [[op gen] (gen/op gen test ctx)]
        [op (assoc this :gen gen)])))

  (update [this test ctx event]
    (assoc this :gen (gen/update gen test ctx event))))

(defn- by-one [gens] (gen/clients (gen/on-threads #{0} (vec gens))))

;; Runs that end under their holders' hands, for `:lives?`

(defn- life
  "What is tried with the run of this number, step by step. Several of these must be refused."
  [number step lease]
  (let [run  (str "side-" number)
        held #(select-keys lease [:shard :worker :fence])]
    (case (long step)
      0     {:f :create-run, :value {:run run}}
      1     {:f :register, :value {:run run, :shards (workload/roots run 2)}}
      (2 9) {:f :claim, :value {:run run, :worker "side"}}
      (3 7) {:f :checkpoint, :value (assoc (held) :cursor (format "%08x" step), :ids [(+ 4000000000 (* 10 number) step)])}
      4     {:f :complete-run, :value {:run run}}
      (5 8) {:f :delete-run, :value {:run run}}
      6     {:f (if (even? number) :cancel-run :fail-run), :value {:run run}})))

(defn- live
  [seed {:keys [number step lease lost] :as state} _]
  [(or lost (assoc-in (life number step lease) [:value :op-id] (workload/op-id (workload/dice seed "side" number step))))
   (assoc state :lost nil)])

(defn- lived
  "The next step; a request without an answer is sent until it has one. Without a lease there is nothing more to see."
  [{:keys [number step] :as state} asked {:keys [type f value]}]
  (cond (= :info type)                                        (assoc state :lost asked)
        (or (= 9 step) (and (#{0 1 2} step) (not= :ok type))) {:number (inc number), :step 0}
        :else                                                 (cond-> (assoc state :step (inc step)) (= :claim f) (assoc :lease value))))

;; Phases

(defn- watched?
  "Whether there is gossip to check."
  [nodes]
  (< 1 (count nodes)))

(defn thread-count
  "The workers, and one more thread that watches the gossip."
  [{:keys [nodes concurrency]}]
  (cond-> concurrency
    (watched? nodes) inc))

(defn- watch
  "Asks each node in turn for its status, which it publishes, and for its view of
  the others."
  [nodes interval-s]
  (let [reads (for [node nodes
                    f    [:publish :read-view]]
                {:f f, :value {:node node}})]
    (gen/delay (/ interval-s (count reads)) (cycle reads))))

(defn- final-views
  "Reads all views until they are equal. The gossip gets 15 s for that."
  [nodes]
  (let [reads (for [node nodes]
                {:f :read-view, :value {:node node, :final? true}})]
    [(gen/sleep 1)
     (gen/time-limit 15 (->Converging (gen/delay 0.05 (cycle reads)) nodes {}))]))

(defn- nemesis-steps
  "The steps of the schedule with their numbers. A further step removes a node
  whose disk was damaged."
  [{:keys [schedule beginnings]}]
  (mapcat (fn [number step]
            (cond-> [(assoc step :step number, :begun-by (get beginnings number))]
              (= :damage-disk (:f step)) (conj {:at (:at step), :f :shrink, :value :damaged})))
          (range)
          schedule))

(defn- load-phase
  [{:keys [nodes time-limit max-extension-s concurrency rate seed lease-ms lives? scans?] :as plan}]
  (let [origin  (atom nil)
        others  (cond-> {}
                  lives?           (assoc 0 (threads 2 (partial live seed) lived {0 {:number 0, :step 0}}))
                  scans?           (assoc 0 scan/step)
                  (watched? nodes) (assoc concurrency (watch nodes (:watch-interval-s plan 1.0))))
        workers (into {} (for [thread (remove others (range concurrency))]
                           [thread (workload/worker thread)]))
        steps   (nemesis-steps plan)
        clients (apply gen/any
                       (threads rate (partial workload/next-op plan) (partial workload/learn plan) workers)
                       (for [[thread gen] others]
                         (gen/on-threads #{thread} gen)))]
    (map->Lasting {:gen    (gen/nemesis (->Timed steps origin nil {}) clients)
                   :origin origin
                   :end    (* 1000000000 time-limit)
                   :events (* 2 (count steps))
                   :grace  (* 5 1000000 lease-ms)
                   :bound  (* 1000000000 (+ time-limit max-extension-s))})))

(defn- finish
  "What a thread does to bring everything to its end: it looks what is left, and claims and completes until nothing is free."
  [seed {:keys [thread tried lease left lost]} _]
  (let [id  (workload/op-id (workload/dice seed "finish" thread tried))
        run (first (:runs left))
        op  (cond lease                    {:f :complete, :value (select-keys lease [:shard :worker :fence])}
                  (nil? left)              {:f :unfinished, :value {:run main}}
                  run                      {:f (if (:ended? run) :delete-run :cancel-run), :value {:run (:run run)}}
                  (seq (:parked left))     {:f :unpark, :value {:shard (first (:parked left))}}
                  (pos? (:active left))    {:f :claim, :value {:run main, :worker (str "w" thread)}, :wait-ms 1000})]
    (when (or lost op)
      [(or lost (assoc-in op [:value :op-id] id)) {:thread thread, :tried (inc tried), :lease lease, :left left}])))

(defn- finished
  [{:keys [left] :as state} asked {:keys [type f value]}]
  (case [f type]
    [:unfinished :ok] (assoc state :left value)
    [:claim :ok]      (assoc state :lease value)
    [:unpark :ok]     (assoc state :left (update left :parked next))
    [:complete :ok]   (assoc state :lease nil)
    (if (= :info type) (assoc state :lost asked) (assoc state :lease nil, :left nil))))

(defn- lost
  "A request of the load that has no answer yet."
  [{:keys [unanswered]} _]
  (some-> unanswered deref first val))

(def ^:private step-delay-s
  "About how much each step of the nemesis extends the load on a busy machine."
  0.3)

(defn- roots
  "The shards of the main run. There are enough for the likely extension of the
  load, and no more, because spare shards reduce contention."
  [{:keys [workload rate time-limit schedule]}]
  (->> (* rate (+ time-limit (* step-delay-s (count schedule))))
       (workload/root-count workload)
       (min workload/max-roots)
       (workload/roots main)))

(defn generator
  [{:keys [nodes seed concurrency lives? scans?] :as plan}]
  (let [roots (roots plan)
        plan  (assoc plan :run main, :roots roots)
        id    #(workload/op-id (workload/dice seed %))]
    (->>
      (gen/phases
        (by-one [(surely 60 {:f :create-run, :value {:run main, :op-id (id "create-run")}})
                 (surely 60 {:f :register, :value {:run main, :shards roots, :op-id (id "register")}})])
        (load-phase plan)
        (gen/log "every fault is ended; each node must serve within 60 s")
        ; Until it is done, no node is known to be mended.
        (gen/nemesis {:type :info, :f :heal, :value {:unmended (vec nodes)}})
        (gen/log "every request without an answer is sent again, for 60 s at most")
        (gen/time-limit 60 (by-one [lost]))
        (gen/log "every shard is driven to its end, for 90 s at most")
        (gen/time-limit 90 (gen/clients (threads 80 (partial finish seed) finished
                                                 (into {} (for [thread (range (min 8 concurrency))] [thread {:thread thread, :tried 0}])))))
        (when scans? [(gen/log "the last scan is driven to its end, for 120 s at most")
                      (gen/time-limit 120 (by-one [scan/last-steps]))
                      (gen/synchronize (by-one [(gen/once scan/give-up)]))
                      (gen/nemesis {:type :info, :f :strand-page})])
        (by-one [(surely 15 {:f :complete-run, :value {:run main, :op-id (id "complete-run")}})])
        (gen/log "every node is read")
        (by-one (concat (for [node nodes, run (cond-> [main] lives? (conj "side-0" "side-1"))]
                          (surely 15 {:f :read-run, :value {:run run, :node node, :final? true}}))
                        (when (watched? nodes)
                          (final-views nodes)))))
      ->UnlessGivenUp
      (gen/map #(workload/in-full plan %)))))
