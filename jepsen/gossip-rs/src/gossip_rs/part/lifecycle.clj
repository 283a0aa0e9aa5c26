(ns gossip-rs.part.lifecycle
  "Takes shard after shard through a takeover, both kinds of split and a
  completion, and sends the requests that must then be rejected. With it, every
  run tests S1 to S4 and S7 under its faults. Its shards are in a run of their own."
  (:require
   [gossip-rs.generator :as generator]
   [gossip-rs.key-space :as key-space]
   [gossip-rs.op :as op]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.random :as random]
   [gossip-rs.worker :as worker]))

(def ^:private run leases/lifecycle-run)

(defn- acquire-root
  [worker]
  (op/acquire-shard worker (:root worker)))

(defn- acquire-child
  [worker]
  (some->> (peek (:children worker))
           (op/acquire-shard worker)))

(defn- under-lease
  [op]
  (fn [worker]
    (when (:lease worker)
      (op worker))))

(def ^:private script
  "The steps for one root shard. A step returns nil if a fault has made it
  impossible, and is then skipped."
  [acquire-root
   (under-lease op/checkpoint)
   (under-lease op/release)
   acquire-root
   op/stale-checkpoint ; rejected: the fence is old
   (under-lease op/split-residual)
   (under-lease op/split-replace)
   acquire-root ; rejected: the shard is split
   acquire-child
   (under-lease op/complete)
   acquire-child ; rejected: the shard is done
   op/stale-checkpoint]) ; rejected: all of those shards have ended

(def ^:private max-roots
  "Limits the size of the final reads. A long run takes its shards more slowly."
  500)

(defn- next-op
  [{:keys [test-seed lease-ms], :as opts} roots {:keys [thread attempts], :as state} time]
  (when-let [root (get roots (quot attempts (count script)))]
    (let [step   (mod attempts (count script))
          state  (-> (if (zero? step) (worker/worker thread) state)
                     (assoc :attempts (inc attempts)))
          worker (assoc state
                        :rng (random/rng test-seed run attempts)
                        :run run
                        :root (:shard root)
                        :lease-ms lease-ms)]
      (if-let [op ((script step) worker)]
        [op state]
        (recur opts roots state time)))))

(defn part
  [{:keys [time-limit max-extension-s lease-lost], :as opts}]
  (let [seconds (+ time-limit max-extension-s)
        roots   (key-space/roots run (min seconds max-roots))
        cancel  (leases/run-op opts run :cancel-run {:reason "the load is over"})]
    {:names          #{:lifecycle}
     :init-generator (leases/start-run opts run roots)
     :generator      (generator/state-machines
                       {:rate    (/ (* (count roots) (count script)) seconds)
                        :init    worker/worker
                        :update  (partial worker/update-worker lease-lost)
                        :next-op (partial next-op opts roots)})
     :read-generator [(generator/with-retries 15 cancel)
                      (leases/final-reads opts run)]}))
