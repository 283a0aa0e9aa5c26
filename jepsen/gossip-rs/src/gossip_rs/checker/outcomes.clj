(ns gossip-rs.checker.outcomes
  "Merges the tries of each request into outcomes, from which the operations for
  Knossos are derived. An outcome is a call with these changes:

    :from, :to   the positions between which it was decided
    :reason      why it was refused, if it was
    :type        :ok, also for a refusal. One of type :info may or may not have happened
    :at          the bounds of the lease clock at that moment: :earliest and :latest
    :order       its place in the log, if the response has one"
  (:require
   [gossip-rs.history :as h]))

(def unbounded
  "Later than any lease clock. A few of these can be added without overflow."
  (quot Long/MAX_VALUE 16))

(def ^:private remembered-responses
  "How many responses a shard's op log keeps."
  64)

(defn- effect-index
  "The log entry in which a successful mutation took effect. A repeated response is
  from a later entry, and has the index 0 if the service has discarded it."
  [{{:keys [index effect]} :log}]
  (let [entry (or effect index 0)]
    (when (pos? entry)
      entry)))

(defn- own-entry?
  [{{:keys [index]} :log, :as call}]
  (and index (= index (effect-index call))))

(defn- request-key
  "A reused op id belongs to another request. Old histories may omit op ids, and their
  equal calls on a run are tries of one request."
  [has-op-ids? {:keys [f in from]}]
  (cond
    (and (h/run-mutations f) (not has-op-ids?)) [f (dissoc in :op-id :node)]
    (:op-id in)                                 [f (select-keys in [:op-id :run :shard :worker
                                                                    :fence])]
    :else                                       from))

(defn- ^:excuse first-successes
  "One success for each effect of a request. A later success is another effect only
  if the service had forgotten the op id. It then has another shard or fence, or was
  decided in the log entry of its effect."
  [tries]
  (let [lease-of  (juxt h/shard h/fence)
        repeats?  (fn [effects call]
                    (and (not (own-entry? call))
                         (some #(= (lease-of %) (lease-of call)) effects)))
        successes (sort-by (complement own-entry?) (filter h/ok? tries))]
    (reduce (fn [effects call]
              (cond-> effects
                (not (repeats? effects call)) (conj call)))
            []
            successes)))

(defn- forgetting
  "Returns a function of a call: whether its shard's op log may have evicted its response."
  [calls]
  (let [mutations (group-by h/shard (filter h/possible? calls))
        claims    (count (filter #(= :claim (:f %)) (mutations nil)))]
    (fn [{:keys [f], :as call}]
      (and (h/evictable f)
           (let [later (filter #(< (:from call) (:to %)) (mutations (h/shard call)))]
             (< remembered-responses (+ claims (count later))))))))

(defn- ^:excuse decided?
  "Only a refusal with a log position was decided by the state machine."
  [{:keys [type error log]}]
  (and (= :fail type) (sequential? error) (pos? (:index log 0))))

(defn- lease-losses
  "Returns a function of a call: whether it was refused because its lease, which had
  been granted before, was gone. No later try of that request can succeed."
  [calls]
  (let [lease   (juxt (comp :run :in) h/shard h/fence)
        granted (into {} (map (juxt lease :to)) (filter h/grant? calls))]
    (fn [{:keys [f error from], :as call}]
      (and (h/writes f)
           (decided? call)
           (#{:fence-mismatch :lease-expired :shard-terminal :shard-parked} (first error))
           (< (granted (lease call) h/never) from)))))

(defn- earliest-cause
  "The position of the first try that may have caused this success. A try that was
  refused in the log entry of the effect has not."
  [tries success]
  (let [ruled-out? #(and (decided? %) (= (:index (:log %)) (effect-index success)))]
    (:from (first (remove ruled-out? tries)))))

(defn- request-effects
  "A try without a response may have taken effect, unless another try shows otherwise."
  [forgotten? lost-lease? tries]
  (let [successes  (first-successes tries)
        unanswered (first (filter #(or (= :info (:type %)) (and (h/ok? %) (:duplicated? %)))
                                  tries))]
    (cond-> (mapv #(assoc % :from (earliest-cause tries %)) successes)
      (and unanswered
           (every? forgotten? successes)
           (or (not-any? lost-lease? tries) (forgotten? unanswered)))
      (conj (-> (dissoc unanswered :out :log)
                (assoc :type :info, :to h/never))))))

(defn- effects
  [calls]
  (let [mutations   (filter (comp h/mutations :f) calls)
        has-op-ids? (every? (comp :op-id :in) mutations)
        forgotten?  (forgetting mutations)
        lost-lease? (lease-losses mutations)]
    (for [tries  (vals (group-by (partial request-key has-op-ids?) mutations))
          effect (request-effects forgotten? lost-lease? tries)]
      (assoc effect
             :order (some-> (effect-index effect) (* 2))
             :clock (when (own-entry? effect) (:clock (:log effect)))))))

(defn- read-order
  "A read comes after the mutation whose state it shows."
  [index]
  (some-> index (* 2) inc))

(defn- refusals
  [calls]
  (for [{:keys [f error log], :as call} (filter decided? calls)
        :when (or (h/mutations f) (h/fresh? call))]
    (merge (assoc call :type :ok, :reason (first error))
           (if (h/mutations f)
             {:order (* 2 (:index log)), :clock (:clock log)}
             {:order (read-order (:index log))}))))

(defn- reads
  [calls]
  (for [{:keys [log], :as call} (filter h/fresh-read? calls)]
    (assoc call
           :order (read-order (:index log))
           :status-order (read-order (:status-index log (:index log))))))

(defn misordered
  "Two outcomes whose places in the log contradict real time, or nil. The first
  has the earlier place, but began after the second had ended."
  [outcomes]
  (let [ordered     (sort-by (juxt :order :from) (filter :order outcomes))
        latest-sent (h/running-maxima :from ordered)]
    (first (for [[earlier later] (map vector latest-sent ordered)
                 :when (< (:to later) (:from earlier))]
             [earlier later]))))

(defn- with-clock-bounds
  "The lease clock is at least that of any earlier response, and at most that of the
  next log entry. A grant or renewal states it."
  [outcomes]
  (let [ordered? (not (misordered outcomes))
        shown    (fn [{:keys [clock out]}] (or clock (:granted out)))
        clocked  (sort-by :to (filter shown outcomes))
        maxima   (map shown (h/running-maxima shown clocked))
        highest  (into (sorted-map) (map vector (map :to clocked) maxima))
        by-order (into (sorted-map)
                       (map (juxt :order :clock)) (filter #(and ordered? (:clock %)) outcomes))
        nearest  (fn [entries] (some-> entries first val))]
    (for [{:keys [from order clock], :as outcome} outcomes
          :let [granted  (:granted (:out outcome))
                earliest (or clock (nearest (rsubseq highest < from)) 0)
                latest   (or clock (when order (nearest (subseq by-order > order))) unbounded)]]
      (assoc outcome :at {:earliest (max earliest (or granted 0))
                          :latest   (min latest (or granted unbounded))}))))

(defn outcomes
  [calls]
  (sort-by :from (with-clock-bounds (concat (effects calls) (refusals calls) (reads calls)))))
