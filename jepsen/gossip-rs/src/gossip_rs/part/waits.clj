(ns gossip-rs.part.waits
  "Times what applications wait for. Each :wait is :for one event:

    :shard    a queued caller gets a shard whose lease is released or expires
    :change   a watcher sees a change of its run
    :timeout  a wait for a shard that stays leased ends at its stated time

  The suite's client causes the event, and `gossipctl` waits for it. A completion
  says when the event was :due, and whether it :happened?. `gossip-verify` checks
  the delay (A3)."
  (:require
   [gossip-rs.client :as client]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.generator :as generator]
   [gossip-rs.gossipctl :as gossipctl]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.random :as random]
   [jepsen.util :as util]))

(def ^:private tenant "waits")

(def ^:private shard "only")

(def ^:private short-lease-ms 300)

(def ^:private long-lease-ms 10000)

(def ^:private max-wait-ms
  "How long a caller waits for an event that does not come."
  8000)

(def ^:private runs
  "Each kind uses this many runs in turn, so that the leases of one operation have
  expired before its run is used again."
  32)

;; A `round` is one operation's value, with the :test, a :conn and an :rng.

(defn- call
  [{:keys [conn run]} method request]
  (let [request (assoc request :tenant tenant, :run run)]
    (connection/follow-redirects conn
                                 (:leader conn)
                                 #(connection/call conn % method request 3000))))

(defn- mutate!
  [{:keys [rng], :as round} method request]
  (call round method (assoc request :op-id (random/op-id rng))))

(defn- ensure-run!
  "Creates the run with its one shard. If it exists, both requests are refused."
  [round]
  (doseq [[method request] [["RunService/CreateRun" {}]
                            ["RunService/RegisterShards"
                             {:shards [{:shard shard, :range {}}], :start true}]]]
    (try
      (mutate! round method request)
      (catch clojure.lang.ExceptionInfo e
        (when-not (and (grpc/error? e) (:definite? (ex-data e)))
          (throw e))))))

(defn- hold!
  [round lease-ms]
  (:lease (mutate! round "ShardService/Acquire" {:shard    shard
                                                 :worker   "holder"
                                                 :lease-ms lease-ms
                                                 :wait-ms  short-lease-ms})))

(defn- start!
  "Each operation starts at another node, because a watch stays where it starts."
  ^java.io.Closeable [{:keys [test number]} & arguments]
  (let [nodes (:nodes test)]
    (gossipctl/start! test
                      (take (count nodes) (drop (mod number (count nodes)) (cycle nodes)))
                      (list* "--tenant" tenant arguments))))

(defn- queue!
  "Claims and acquires have separate queues, so operations alternate between them."
  ^java.io.Closeable [{:keys [run number], :as round} worker wait-ms]
  (apply start! round (concat (if (even? number) ["claim" run] ["acquire" run shard])
                              ["--worker" worker
                               "--lease" (str short-lease-ms "ms")
                               "--wait" (str wait-ms "ms")])))

(defn- after
  [ms]
  (+ (util/relative-time-nanos) (* 1000000 ms)))

(defn- await-grant
  "The shard is free at the latest when a short lease from now has expired."
  [waiter]
  {:due       (after short-lease-ms)
   :happened? (gossipctl/await-line waiter max-wait-ms #(re-find #"\"fence\":" %))})

(defn- await-expiry
  [round]
  (hold! round short-lease-ms)
  (with-open [waiter (queue! round "waiter" max-wait-ms)]
    (await-grant waiter)))

(defn- await-release
  "The first of two callers in the queue is killed right after the release. It may
  still get the lease."
  [round]
  (let [lease (hold! round long-lease-ms)]
    (with-open [cancelled (queue! round "cancelled" max-wait-ms)
                waiter    (do (Thread/sleep 200)
                              (queue! round "waiter" max-wait-ms))]
      (Thread/sleep 200)
      (mutate! round "ShardService/Release" {:lease lease})
      (.close cancelled)
      (await-grant waiter))))

(defn- await-timeout
  [{:keys [rng], :as round}]
  (hold! round long-lease-ms)
  (let [wait-ms  (+ 200 (random/below rng 5800))
        refusal? #(re-find #"LEASE_HELD|NO_SHARD_FREE" %)]
    (with-open [waiter (queue! round "waiter" wait-ms)]
      {:due       (after wait-ms)
       :happened? (gossipctl/await-line waiter (+ wait-ms max-wait-ms) refusal?)})))

(defn- await-change
  [round watcher]
  (Thread/sleep (long (* 2 short-lease-ms)))
  (hold! round short-lease-ms)
  (let [change (:changed-at (:run (call round "RunService/GetRun" {})))
        shows? #(when-let [[_ index] (re-find #"\"changed_at\":(\d+)" %)]
                  (<= change (parse-long index)))]
    {:due       (after 0)
     :happened? (gossipctl/await-line watcher max-wait-ms shows?)}))

(defn- await-changes
  "Keeps one watch open for several changes. Returns the last one, or the first that
  may have missed the bound of 3 s. Every other watch has only one change, because
  frequent faults can interrupt all longer ones."
  [{:keys [rng run number], :as round}]
  (with-open [watcher (start! round "watch" run)]
    (loop [remaining (if (even? number) 0 (random/below rng 12))]
      (let [{:keys [due happened?], :as outcome} (await-change round watcher)]
        (if (and happened? (pos? remaining) (< (after -3000) due))
          (recur (dec remaining))
          outcome)))))

(defn- wait
  [test conn {kind :for, number :number}]
  (let [rng   (random/rng (:test-seed test) "wait" kind number)
        run   (str (name kind) "-" (mod number runs))
        round {:test test, :conn conn, :rng rng, :run run, :number number}]
    (ensure-run! round)
    (case kind
      :shard   (if (zero? (random/below rng 4))
                 (await-expiry round)
                 (await-release round))
      :change  (await-changes round)
      :timeout (await-timeout round))))

(def ^:private kinds [:shard :change :timeout])

(defn- generator
  "Each thread waits for one kind of event, at most twice a second."
  []
  (generator/state-machines
    {:rate    (* 2 (count kinds))
     :init    (fn [thread]
                {:for (kinds (mod thread (count kinds))), :number 0})
     :next-op (fn [value _]
                [{:f :wait, :value value} (update value :number inc)])
     :update  (fn [value _ _] value)}))

(defn part
  "The result is nil without `gossipctl`, and the report then lists A3 as not checked."
  [opts]
  (when (gossipctl/program opts)
    {:names     #{:waits}
     :threads   (count kinds)
     :generator (generator)
     :handlers  {:wait (fn [test op]
                         ((client/read-handler (partial wait test)) test op))}}))
