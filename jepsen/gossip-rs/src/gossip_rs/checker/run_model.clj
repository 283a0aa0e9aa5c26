(ns gossip-rs.checker.run-model
  "The sequential specification of a run's status, and the operations that show it.

  The state's :status is :absent before the run's creation and after its deletion.
  It is :unknown at first if the history lacks that creation."
  (:require
   [gossip-rs.checker.model :as model]
   [gossip-rs.history :as h]))

(def ^:private ended
  #{:done :failed :cancelled})

(def ^:private refusals
  "The error reasons that follow from a run's status."
  #{:run-not-found :run-exists :run-not-open :run-not-started :run-ended :run-not-ended})

(defn- required-refusal
  [status f]
  (cond
    (= :create-run f)          (when (not= :absent status) :run-exists)
    (= :absent status)         :run-not-found
    (= :delete-run f)          (when-not (ended status) :run-not-ended)
    (not (or (h/run-mutations f)
             (h/grants f)))    nil
    (ended status)             :run-ended
    (#{:register :start-run} f) (when (not= :open status) :run-not-open)
    (or (h/grants f)
        (= :complete-run f))   (when (= :open status) :run-not-started)))

(defn- next-status
  "Old histories do not say whether a registration started its run."
  [status f request]
  (case f
    :create-run   :open
    :register     (get {true :active, false status} (:start? request) :unknown)
    :start-run    :active
    :complete-run :done
    :fail-run     :failed
    :cancel-run   :cancelled
    :delete-run   :absent
    status))

(defn- may-be-refused?
  "Whether a request that the run's status allows can be refused for this reason."
  [f reason]
  (case f
    :claim        (= :no-shard-free reason)
    :complete-run (= :run-unfinished reason)
    (and (= :shard-not-found reason)
         (or (= :read-shard f) (h/shard-mutations f)))))

(defn step
  "Returns the state after an operation, or a string that says why the operation
  is impossible."
  [{:keys [status], :as run} f {:keys [request reason shown repeated?]}]
  (let [required (required-refusal status f)
        after    (next-status status f request)]
    (cond
      (= :unknown status)                 (if reason run {:status (or shown after)})
      ;; A retried deletion counts as successful if the run is gone.
      (and repeated? (= :absent status))  run
      required                            (if (= required reason)
                                            run
                                            (str "it must be refused with " (name required)))
      reason                              (if (may-be-refused? f reason)
                                            run
                                            (str (name reason) " does not apply"))
      (= :unknown after)                  {:status (or shown after)}
      (and shown (not= shown after))      (str "it shows the status " (name shown))
      :else                               {:status after})))

(defn describe
  [run]
  (name (:status run)))

(defn- shows-status?
  "A shard's own model checks the other outcomes of its mutations. Reasons that depend
  on the op log, a quota or the request's form show nothing."
  [{:keys [f in reason]}]
  (cond
    (nil? reason)           (or (h/run-mutations f) (= :read-run f))
    (model/refusals reason) (or (= :shard-not-found reason)
                                (not (and (h/shard-mutations f) (:shard in))))
    :else                   (or (refusals reason) (#{:no-shard-free :run-unfinished} reason))))

(defn- first-grant
  "It shows that the run had started. Each shard's model checks that none follows its end."
  [outcomes]
  (take 1 (sort-by (juxt :order :to) (filter #(and (h/grant? %) (not (:reason %))) outcomes))))

(defn- operation
  [{:keys [f in out reason order], :as outcome}]
  (assoc outcome
         :call outcome
         :order (:status-order outcome order)
         :value {:request   (select-keys in [:start?])
                 :reason    reason
                 :shown     (:status out)
                 :repeated? (and (= :delete-run f) out (nil? order))}))

(defn by-run
  "Returns {run {:init state, :ops operations}}. A run of which the history has neither
  the creation nor a registration is left out, because other calls may be missing too."
  [outcomes]
  (into (sorted-map)
        (for [[run outcomes] (group-by (comp :run :in) outcomes)
              :let  [performed (set (map :f outcomes))]
              :when (and run (some performed [:create-run :register]))]
          [run {:init {:status (if (performed :create-run) :absent :unknown)}
                :ops  (->> (concat (filter shows-status? outcomes) (first-grant outcomes))
                           (sort-by :from)
                           (mapv operation))}])))
