(ns gossip-rs.schedule
  "Runs the fault schedule that `gossip-verify plan` derives from the seed, and
  keeps the load running for as long as the schedule needs."
  (:require
   [gossip-rs.custom :as custom]
   [gossip-rs.faults :as faults]
   [jepsen.generator :as gen]))

(defn- ms->ns
  [ms]
  (* 1000000 ms))

(defn- custom-fault
  "The built-in fault as which a step of a custom :nemesis is recorded."
  [step]
  (faults/with-effects (:effects (:value step))))

(defn- end-of-custom
  [{:keys [at value]}]
  (+ at (:ms value)))

(defn- during-other-fault?
  "Whether another kind of fault can delay commits at this step."
  [{:keys [schedule beginnings]} index]
  (let [f-of (comp :f schedule)
        own  (f-of (or (get beginnings index) index))]
    (boolean (or (some (fn [[end start]]
                         (and start
                              (< start index end)
                              (not= own (f-of start))
                              (faults/reduces-quorum? (f-of start))))
                       (map-indexed vector beginnings))
                 (some #(and (custom/lasting? %)
                             (< (:at (schedule index)) (end-of-custom %))
                             (faults/reduces-quorum? (:start (custom-fault %))))
                       (take index schedule))))))

(defn- interferes?
  "Whether a custom fault overlaps a built-in one, and one of them would end the other."
  [{:keys [schedule beginnings]} step]
  (some (fn [[end start]]
          (and start
               (<= (:at (schedule start)) (end-of-custom step))
               (<= (:at step) (:at (schedule end)))
               (faults/interfere? (:start (custom-fault step)) (:f (schedule start)))))
        (map-indexed vector beginnings)))

(defn- custom-fault-ops
  "The two operations of a custom :nemesis. If it must be skipped, it gets a step without nodes."
  [plan {:keys [value], :as step}]
  (let [{:keys [start stop]} (custom-fault step)
        op                   (assoc step :name (:name value), :value nil)]
    (if (interferes? plan step)
      [(update step :value assoc :nodes [], :effects [])]
      [(assoc op :f start, :action :start-custom, :nodes (:nodes value))
       (assoc op
              :f (first stop)
              :action :stop-custom
              :at (end-of-custom step)
              :begun-by (:step step))])))

(defn steps
  "The nemesis operations of a plan. Each has:

    :at         its planned time, in milliseconds after the load began
    :step       its index in the schedule
    :begun-by   the index of the step that began the fault which it ends
    :degraded?  whether another fault can delay commits

  A node whose disk was damaged is removed by an additional operation. Another one stops
  a custom fault, whose operations also have its :name and their :action."
  [{:keys [schedule beginnings], :as plan}]
  (->> (map-indexed vector schedule)
       (mapcat (fn [[index step]]
                 (let [step     (assoc step :degraded? (during-other-fault? plan index))
                       numbered (assoc step :step index, :begun-by (get beginnings index))]
                   (cond
                     (= :damage-disk (:f step)) [numbered (assoc step :f :shrink, :value :damaged)]
                     (custom/lasting? step)     (custom-fault-ops plan numbered)
                     :else                      [numbered]))))
       (sort-by :at)))

;; `lateness` maps a step's index to how late it completed. A step that ends a
;; fault is delayed by as much, so that a slow nemesis does not shorten faults.
(defrecord Timed [steps start current lateness]
  gen/Generator
  (op [this _ ctx]
    (when-let [[step & more] (seq steps)]
      (let [due (+ start (ms->ns (:at step)) (get lateness (:begun-by step) 0))
            op  (-> (select-keys step [:f :value :step :degraded? :name :action :nodes])
                    (assoc :type :info, :time (max (:time ctx) due))
                    (gen/fill-in-op ctx))]
        (if (= :pending op)
          [:pending this]
          [op (assoc this :steps more, :current step)]))))

  (update [this _ _ event]
    (if-let [index (:step current)]
      (assoc-in this [:lateness index]
                (- (:time event) start (ms->ns (:at current))))
      this)))

;; The load ends with the first grant after `end`, which shows that the service
;; survived the last fault. It waits for `grace` nanoseconds at most. Each of the
;; nemesis's remaining events postpones `end`, but never beyond `deadline`. A
;; grant counts only for `callers`, which sent a request after the last event.
(defrecord Load [gen end remaining-events grace deadline callers granted?]
  gen/Generator
  (op [this test ctx]
    (let [over? (fn [time]
                  (or (< deadline time)
                      (and (zero? remaining-events)
                           (or granted? (< (+ end grace) time)))))]
      (when-not (over? (:time ctx))
        (when-let [[op gen] (gen/op gen test ctx)]
          (when (or (= :pending op) (not (over? (:time op))))
            [op (assoc this :gen gen)])))))

  (update [this test ctx {:keys [f type time process], :as event}]
    (let [this (assoc this :gen (gen/update gen test ctx event))]
      (cond
        (= :nemesis process)
        (assoc this :remaining-events (dec remaining-events), :end (max end time))

        (and (zero? remaining-events) (= :invoke type))
        (assoc this :callers (conj callers process))

        (and (contains? callers process)
             (< end time)
             (= :ok type)
             (#{:acquire :claim} f))
        (assoc this :granted? true)

        :else
        this))))

(defn with-faults
  "Runs the clients' generator and the plan's schedule, until the time limit has
  passed and the schedule has ended."
  [{:keys [time-limit max-extension-s lease-ms], :as plan} clients]
  (let [steps (steps plan)]
    (reify gen/Generator
      (op [_ test ctx]
        (let [start (:time ctx)
              end   (+ start (ms->ns (* 1000 time-limit)))]
          (gen/op (map->Load
                    {:gen              (gen/nemesis (->Timed steps start nil {})
                                                    clients)
                     :end              end
                     :remaining-events (* 2 (count steps))
                     :callers          #{}
                     :grace            (ms->ns (* 5 lease-ms))
                     :deadline         (+ end (ms->ns (* 1000 max-extension-s)))})
                  test
                  ctx)))

      (update [this _ _ _]
        this))))
