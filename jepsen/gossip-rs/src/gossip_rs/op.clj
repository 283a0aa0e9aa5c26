(ns gossip-rs.op
  "The operations from which workloads choose.

  Each is a pure function from a worker to an operation, or to nil if the worker
  cannot perform it now. Besides the state in `gossip-rs.worker`, the worker has:

    :rng       the source of this operation's random choices
    :run       the run's name
    :shards    the shards that all workers currently compete for
    :lease-ms  the lease duration to request"
  (:require
   [gossip-rs.key-space :as key-space]
   [gossip-rs.random :as random]
   [gossip-rs.worker :as worker]))

(defn one-of
  "Chooses an operation at random. Takes alternating weights and functions."
  [worker & choices]
  (let [op (random/weighted (:rng worker) (partition 2 choices))]
    (op worker)))

(defn- mutation
  [{:keys [rng run]} f value]
  {:f     f
   :value (assoc value :run run, :op-id (random/op-id rng))})

(defn- contended-shard
  [{:keys [rng shards children ended]}]
  (random/pick rng (remove ended (concat children shards))))

;; Without a lease

(defn acquire-shard
  "Requests the lease on this shard."
  [worker shard]
  (mutation worker :acquire {:shard    shard
                             :worker   (:name worker)
                             :lease-ms (:lease-ms worker)}))

(defn acquire
  "Requests the lease on one of the contended shards."
  [worker]
  (some->> (contended-shard worker)
           (acquire-shard worker)))

(defn claim
  "Requests the lease on any free shard."
  [worker]
  (mutation worker :claim {:worker   (:name worker)
                           :lease-ms (:lease-ms worker)}))

(defn queued
  "Makes `acquire` or `claim` wait in the leader's queue for half a lease."
  [op]
  (fn [worker]
    (some-> (op worker)
            (assoc :wait-ms (quot (:lease-ms worker) 2)))))

(defn read-shard
  "Reads a shard linearizably, at the worker's own node."
  [worker]
  (when-let [shard (contended-shard worker)]
    {:f     :read-shard
     :value {:run (:run worker), :shard shard}}))

(defn- on-parked-shard
  [worker f]
  (when-let [shard (random/pick (:rng worker) (sort (:parked worker)))]
    (mutation worker f {:shard shard})))

(defn unpark
  "Makes a parked shard active again."
  [worker]
  (on-parked-shard worker :unpark))

(defn skip
  "Marks a parked shard as done."
  [worker]
  (on-parked-shard worker :skip))

;; Under a lease

(defn- write
  [worker f value]
  (mutation worker f (merge (worker/lease-id (:lease worker)) value)))

(defn- checkpoint-at
  "The cursor's token lists a unique id for each checkpoint so far. That turns a
  shard into an append-only list, which Elle can check."
  [{:keys [thread attempts lease], :as worker} cursor]
  (let [id (+ (* 1000000 (inc thread)) attempts)]
    (write worker :checkpoint {:cursor cursor
                               :ids    (conj (vec (:ids lease)) id)})))

(defn checkpoint
  "Moves the cursor forward."
  [{:keys [rng lease], :as worker}]
  (checkpoint-at worker (key-space/advance lease (inc (random/below rng 1000)))))

(defn renew
  "Extends the lease."
  [worker]
  (write worker :renew {:lease-ms (:lease-ms worker)}))

(defn release
  "Ends the lease, and leaves the shard active."
  [worker]
  (write worker :release {}))

(defn complete
  "Marks the shard as done."
  [worker]
  (write worker :complete {}))

(defn park
  "Ends the lease, and blocks the shard until it is unparked."
  [worker]
  (write worker :park {:reason "parked by the workload"}))

(defn split-replace
  "Replaces the shard with two to four children."
  [{:keys [rng lease], :as worker}]
  (when-let [cuts (key-space/split-points lease (inc (random/below rng 3)))]
    (write worker :split-replace {:cuts cuts})))

(defn split-residual
  "Moves half of the remaining keys to a new shard."
  [worker]
  (when-let [[at] (key-space/split-points (:lease worker) 1)]
    (write worker :split-residual {:at at})))

(defn section
  "Enters a critical section that only the belief in the lease protects. It
  sends no request."
  [{:keys [rng run lease]}]
  {:f     :section
   :value (assoc (worker/lease-id lease)
                 :run run
                 :believed-until (:believed-until lease)
                 :hold-ms (+ 100 (random/below rng 200)))})

(defn stall
  "Sleeps until the lease has expired. The worker then continues to use it."
  [{:keys [lease-ms]}]
  {:type  :sleep
   :value (/ (* 1.1 lease-ms) 1000)})

;; Requests that must have no effect

(defn invalid-checkpoint
  "Moves the cursor backward or out of the range."
  [worker]
  (some->> (key-space/invalid-cursor (:lease worker))
           (checkpoint-at worker)))

(defn stale-checkpoint
  "Writes under a lease that has ended."
  [{:keys [rng former-leases], :as worker}]
  (when-let [lease (random/pick rng former-leases)]
    (checkpoint (assoc worker :lease lease))))

(defn replay
  "Repeats a successful request, which must get its original response."
  [{:keys [rng succeeded]}]
  (random/pick rng succeeded))

(defn reuse-op-id
  "Sends a different request with the op id of a successful one."
  [worker]
  (when-let [op (replay worker)]
    (if (:fence (:value op))
      (update-in op [:value :fence] inc)
      (update-in op [:value :worker] str "x"))))
