(ns gossip-rs.part.side-runs
  "Takes short runs through their whole lifecycle, one after another. Each is
  limited, then cancelled or failed while a worker holds a lease, and deleted."
  (:require
   [gossip-rs.generator :as generator]
   [gossip-rs.key-space :as key-space]
   [gossip-rs.part.leases :as leases]
   [gossip-rs.random :as random]
   [gossip-rs.worker :as worker]))

(defn- run-name
  [number]
  (str "side-" number))

(defn- script
  "The steps for one run, as [f value]."
  [{:keys [lease-ms]} {:keys [number lease]}]
  (let [claim      [:claim {:worker "side", :lease-ms lease-ms}]
        checkpoint (fn [n]
                     [:checkpoint
                      (assoc (worker/lease-id lease)
                             :cursor (format "%08x" n)
                             :ids [(+ 4000000000 (* 10 number) n)])])]
    [[:create-run {}]
     [:register {:shards (key-space/roots (run-name number) 2), :start? true}]
     claim
     (checkpoint 1)
     [:set-run-limit {:limit 1}]
     claim ; refused: the run is at its limit
     [:set-run-limit {:limit nil}]
     [:complete-run {}] ; refused: shards are unfinished
     [:delete-run {}] ; refused: the run has not ended
     [(if (even? number) :cancel-run :fail-run) {:reason "ended by the workload"}]
     (checkpoint 2) ; refused: the lease ended with the run
     [:delete-run {}]
     claim])) ; refused: the run does not exist

(defn- next-op
  [opts {:keys [number step], :as state} _]
  (let [[f value] (nth (script opts state) step)
        rng       (random/rng (:test-seed opts) "side" number step)]
    [{:f     f
      :value (assoc value :run (run-name number), :op-id (random/op-id rng))}
     state]))

(defn- advance
  "Moves to the next step. Without a lease, it moves on to the next run."
  [opts {:keys [number step lease], :as state} _ {:keys [type f value]}]
  (cond
    (= :info type)
    state

    (or (= (inc step) (count (script opts state)))
        (and (= :fail type) (nil? lease)))
    {:number (inc number), :step 0}

    :else
    (cond-> (update state :step inc)
      (and (= :claim f) (nil? lease)) (assoc :lease value))))

(defn part
  [opts]
  {:generator      (generator/state-machines
                     {:rate    5
                      :init    (constantly {:number 0, :step 0})
                      :next-op (partial next-op opts)
                      :update  (partial advance opts)})
   :read-generator (mapcat #(leases/final-reads opts (run-name %)) [0 1])})
