(ns gossip-rs.part.leases
  "Workers that compete for the shards of one run, named `main`.

  The run's shards are used a few at a time, so that there is contention and no
  shard's history gets too long for Knossos. After the faults, the workers
  complete every shard, and every node is asked for the result.

  It must be a workload's first part: the schedule pauses threads by number."
  (:require
   [gossip-rs.generator :as generator]
   [gossip-rs.key-space :as key-space]
   [gossip-rs.op :as op]
   [gossip-rs.random :as random]
   [gossip-rs.worker :as worker]
   [jepsen.generator :as gen]
   [jepsen.util :as util]))

(def run
  "The name of the run."
  "main")

(def lifecycle-run
  "The run of `gossip-rs.part.lifecycle`, which ends and reads it by itself."
  "lifecycle")

(def ^:private seconds-per-step
  "About how much each nemesis step extends the load on a busy machine."
  0.3)

(defn- shard-groups
  "The run's root shards, in groups that are used one after another."
  [{:keys [rate time-limit schedule]} {:keys [contended ops-per-shard]}]
  (let [seconds (+ time-limit (* seconds-per-step (count schedule)))
        needed  (Math/ceil (/ (* rate seconds) contended ops-per-shard 1.0))
        groups  (max 1 (min (long needed) (quot key-space/max-roots contended)))]
    (vec (partition contended (key-space/roots run (* groups contended))))))

(defn run-op
  "A request that changes a whole run."
  [{:keys [test-seed]} run f value]
  {:f     f
   :value (assoc value
                 :run run
                 :op-id (random/op-id (random/rng test-seed run (name f))))})

(defn start-run
  "Creates a run with these root shards. Needs a single thread."
  [opts run roots]
  (for [[f value] [[:create-run {}]
                   [:register {:shards roots, :start? true}]]]
    (generator/with-retries 60 (run-op opts run f value))))

(defn- load-generator
  [{:keys [test-seed rate lease-ms lease-lost]}
   {:keys [next-op contended ops-per-shard]}
   groups]
  (let [ns-per-group (/ (* 1e9 contended ops-per-shard) rate)
        group-at     #(groups (min (long (/ % ns-per-group)) (dec (count groups))))]
    (generator/state-machines
      {:rate    rate
       :init    worker/worker
       :update  (partial worker/update-worker lease-lost)
       :next-op (fn [{:keys [thread attempts], :as state} time]
                  (let [worker (assoc state
                                      :rng (random/rng test-seed thread attempts)
                                      :run run
                                      :shards (map :shard (group-at time))
                                      :lease-ms lease-ms)]
                    [(some #(% worker) [next-op op/acquire op/claim])
                     (update state :attempts inc)]))})))

(defn- next-final-op
  "Completes the current lease, or else deals with what is known to remain."
  [{:keys [lease remaining], :as worker}]
  (let [other (first (remove #(= lifecycle-run (:run %)) (:runs remaining)))]
    (cond
      lease
      (op/complete worker)

      (nil? remaining)
      {:f :unfinished, :value {:run run}}

      other
      (let [value {:run (:run other), :op-id (random/op-id (:rng worker))}]
        (if (:ended? other)
          {:f :delete-run, :value value}
          {:f :cancel-run, :value (assoc value :reason "the load is over")}))

      (seq (:parked remaining))
      (op/unpark (assoc worker :parked (:parked remaining)))

      (pos? (:active remaining))
      ((op/queued op/claim) worker))))

(defn- update-final
  [worker _ {:keys [type f value]}]
  (case [type f]
    [:ok :unfinished] (assoc worker :remaining value)
    [:ok :claim]      (assoc worker :lease value)
    [:ok :complete]   (assoc worker :lease nil)
    (assoc worker :lease nil, :remaining nil)))

(defn- final-generator
  "Completes every shard, and deletes the side runs."
  [{:keys [test-seed lease-ms]}]
  (->> (generator/state-machines
         {:rate    400
          :init    #(assoc (worker/worker %) :run run, :lease-ms lease-ms)
          :update  update-final
          :next-op (fn [{:keys [thread attempts], :as worker} _]
                     (let [rng (random/rng test-seed "final" thread attempts)]
                       (when-let [op (next-final-op (assoc worker :rng rng))]
                         [op (update worker :attempts inc)])))})
       (gen/on-threads #{0 1 2 3 4 5 6 7})
       (gen/time-limit 90)))

(defn final-reads
  "Reads a run from every node. Needs a single thread."
  [{:keys [nodes]} run]
  (for [node nodes]
    (generator/with-retries 15 {:f     :read-run
                                :value {:run run, :node node, :final? true}})))

(defn section
  "Sleeps while the worker believes that it holds the lease. If the thread wakes
  up too late, the section fails: that is the holder's fault, not a violation."
  [now {{:keys [believed-until hold-ms]} :value, :as op}]
  (let [entered (now)
        safe-ms (- (quot (- believed-until entered) 1000000) 20)]
    (Thread/sleep (long (max 0 (min hold-ms safe-ms))))
    (let [left (now)]
      (if (< left believed-until)
        (-> (assoc op :type :ok)
            (update :value assoc :entered entered, :left left))
        (assoc op
               :type :fail
               :error [:overstayed "the lease ended during the section"])))))

(defn part
  "Options:

    :next-op        (fn [worker] op); see `gossip-rs.op`. If it returns nil, the
                    worker requests a lease
    :contended      how many shards the workers compete for at a time
    :ops-per-shard  about how many operations each root shard gets (default 400)

  The command line overrides the last two."
  [{:keys [contended-shards], :as opts} lease-opts]
  (let [lease-opts (merge {:ops-per-shard 400}
                          lease-opts
                          (select-keys opts [:ops-per-shard])
                          (when contended-shards {:contended contended-shards}))
        groups     (shard-groups opts lease-opts)]
    {:threads         (:workers opts)
     :init-generator  (gen/on-threads #{0} (start-run opts run (into [] cat groups)))
     :generator       (load-generator opts lease-opts groups)
     :final-generator (final-generator opts)
     :read-generator  (gen/on-threads
                        #{0}
                        [(generator/with-retries 15 (run-op opts run :complete-run {}))
                         (final-reads opts run)])
     :handlers        {:section #(section util/relative-time-nanos %2)}}))

(defn- next-background-op
  [worker]
  (if (:lease worker)
    (op/one-of worker
               68 op/checkpoint
               32 op/release)
    (op/one-of worker
               50 op/claim
               40 op/acquire
               10 op/read-shard)))

(defn background-part
  "A simple load, for workloads whose subject is another part."
  [opts]
  (part opts {:next-op next-background-op, :contended 4}))
