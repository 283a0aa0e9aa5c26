(ns gossip-rs.checker.model
  "The sequential specification of one shard, which Knossos checks against.

  The state has the shard's name, :status, :fence, :start, :end, :cursor, the :ids in
  its token, and its recorded :lease. A field that no response has shown is :unknown.
  The :clock is a lower bound of the lease clock. Responses carry that clock, so the
  model knows whether a lease was live, and can check takeovers and refusals.

  An operation's value has the :request, the :response or the :reason of a refusal,
  the moment :at which it was decided, and the position :to of its response."
  (:require
   [gossip-rs.checker.lease :as lease]
   [gossip-rs.history :as h]))

(def init
  {:status :absent, :clock 0, :lost-grants 0})

(def ^:private terminal
  #{:done :split :cancelled})

(defn describe
  [{:keys [status fence lease cursor start end]}]
  (if (= :absent status)
    "absent"
    (str (name status) ", fence " fence
         (when lease (str ", " (lease/describe lease)))
         ", cursor " (pr-str cursor) ", range " (pr-str [start end]))))

;; Why a request must be refused. Each condition is true, false or :maybe.

(defn- differs?
  [known value]
  (if (= :unknown known)
    :maybe
    (not= known value)))

(defn- before?
  "Compares two keys. A nil stands for no key, and so for no constraint."
  [a b]
  (cond
    (or (nil? a) (nil? b))             false
    (or (= :unknown a) (= :unknown b)) :maybe
    :else                              (neg? (compare a b))))

(defn- negate
  [condition]
  (if (= :maybe condition)
    :maybe
    (not condition)))

(defn- not-before?
  [a b]
  (and (some? a) (some? b) (negate (before? a b))))

(defn- any
  [conditions]
  (or (some true? conditions) (some #{:maybe} conditions) false))

(defn- content-conditions
  [{:keys [start end], current :cursor} {:keys [cursor cuts]}]
  {:cursor-regression   (before? cursor current)
   :cursor-out-of-range (any [(before? cursor start) (not-before? cursor end)])
   :split-point-invalid (any (concat (map not-before? cuts (rest cuts))
                                     (map #(not-before? start %) cuts)
                                     (map #(not-before? current %) cuts)
                                     (map #(not-before? % end) cuts)))})

(defn- conditions
  "Groups of reasons, in the order in which the service checks them."
  [{:keys [status lease], :as shard} f {:keys [request at to limited?]}]
  (let [live? (lease/live? lease at)]
    (concat [{:shard-not-found (= :absent status)}
             {:run-ended (and (= :grant f) (:run-ended? shard))}
             {:shard-terminal (contains? terminal status)}]
            (case f
              (:unpark :skip) [{:shard-not-parked (= :active status)}]
              ;; The run's lease limit may be reached because of other shards.
              :grant          [{:shard-parked (= :parked status)}
                               {:lease-held (any [live? (when limited? :maybe)])}]
              [{:shard-parked (= :parked status)}
               {:fence-mismatch (differs? (:fence shard) (:fence request))}
               {:lease-expired (negate live?)}
               {:not-owner (negate (lease/held-by? lease (:worker request) to))}
               (content-conditions shard request)]))))

(def refusals
  "The error reasons that the model checks."
  #{:shard-not-found :shard-terminal :shard-parked :shard-not-parked :lease-held
    :fence-mismatch :lease-expired :not-owner :cursor-regression :cursor-out-of-range
    :split-point-invalid})

(defn- wrong-outcome
  "Why the request cannot get this refusal, or cannot succeed if `reason` is nil."
  [groups reason]
  (loop [[group & later] groups]
    (let [certain (some #(when (true? (val %)) (key %)) group)]
      (cond
        (nil? group)       (when reason (str (name reason) " does not apply"))
        (get group reason) nil
        certain            (str "it must be refused with " (name certain))
        :else              (recur later)))))

;; What an outcome shows about the state before it

(defn- end-of-lease
  "Nothing that follows can precede the deadline."
  [{:keys [lease], :as shard} at]
  (-> (assoc shard :lease (lease/assume-ended lease at))
      (update :clock max (:deadline lease 0))))

(defn- learn-from-outcome
  [shard f {:keys [request reason at limited?]}]
  (let [valid-lease? (contains? #{nil :cursor-regression :cursor-out-of-range :split-point-invalid}
                                reason)
        fenced       (assoc shard :fence (:fence request))]
    (cond
      (and (= :grant f) (nil? reason))            (end-of-lease shard at)
      (and (= :lease-held reason) (not limited?)) (update shard :lease lease/assume-live at)
      (not (h/writes f))                          shard
      (= :lease-expired reason)                   (end-of-lease fenced at)
      valid-lease?                                (update fenced :lease
                                                          #(-> (lease/assume-live % at)
                                                               (lease/with-holder
                                                                 (:worker request))))
      :else                                       shard)))

;; Effects

(defn- raise-fence
  [{:keys [fence], :as shard}]
  (cond-> shard
    (not= :unknown fence) (update :fence inc)))

(defn- end-lease
  [shard status]
  (assoc shard :status status, :lease nil))

(defn- grant
  [shard {:keys [holders durations at]}]
  (let [at (update at :earliest max (:clock shard))]
    (-> (raise-fence shard)
        (assoc :lease (lease/extend-by {:holders holders} at durations)))))

(defn- renew
  "A renewal without a response took effect before the lease ended."
  [lease {:keys [durations at]}]
  (lease/extend-by lease (update at :latest min (dec (:latest lease))) durations))

(defn- apply-effect
  [shard f {:keys [request], :as value}]
  (let [shard (cond-> shard
                (:cursor request) (assoc :cursor (:cursor request), :ids (:ids request :unknown)))]
    (case f
      :grant          (grant shard value)
      :renew          (update shard :lease renew value)
      :checkpoint     shard
      :release        (end-lease shard :active)
      :park           (end-lease shard :parked)
      :complete       (end-lease shard :done)
      :split-replace  (end-lease shard :split)
      :split-residual (assoc shard :end (first (:cuts request)))
      :unpark         (raise-fence (assoc shard :status :active))
      :skip           (assoc shard :status :done))))

;; Responses

(defn- observe-field
  [{:keys [lease], :as shard} to [k value]]
  (let [wrong #(reduced (str "it shows the " (name k) " " (pr-str value) ", but the shard was "
                             (describe shard)))]
    (cond
      (not (#{:worker :deadline} k))
      (if (true? (differs? (k shard) value)) (wrong) (assoc shard k value))

      (or (nil? lease) (nil? value))
      (if (= lease value) shard (wrong))

      (= :worker k)
      (if (lease/held-by? lease value to) (update shard :lease lease/with-holder value) (wrong))

      :else
      (if (lease/may-end-at? lease value)
        (update shard :lease lease/with-deadline value)
        (wrong)))))

(defn- observe
  "Compares each of the fields with the state, and fills in those that were unknown."
  [shard fields to]
  (if (string? shard)
    shard
    (reduce #(observe-field %1 to %2) shard fields)))

(defn- request
  [shard f {:keys [reason at to split-range response], :as value}]
  (or (wrong-outcome (conditions shard f value) reason)
      (let [shard (observe (learn-from-outcome shard f value) split-range to)]
        (if (or reason (string? shard))
          shard
          (-> (update shard :clock max (:earliest at))
              (apply-effect f value)
              (observe response to))))))

(defn- lost-grant
  "The grants without a response are interchangeable, so they are used in the order
  of their :number. None of them has a fence that a response was granted."
  [shard {:keys [number granted-fences], :as value}]
  (let [granted (when (= number (:lost-grants shard))
                  (request shard :grant value))]
    (if (and (map? granted) (not (granted-fences (:fence granted))))
      (update granted :lost-grants inc)
      "it cannot have happened here")))

(defn- after-run
  "The run's end or deletion. Unless the run is cancelled, its shards must have ended."
  [{:keys [status], :as shard} f]
  (cond
    (= :absent status) shard
    (terminal status)  (if (= :delete f)
                         (merge init (select-keys shard [:clock :lost-grants]))
                         (assoc shard :run-ended? true))
    (= :cancel f)      (assoc (raise-fence (end-lease shard :cancelled)) :run-ended? true)
    :else              "the shard has not ended"))

(defn step
  "Returns the state after an operation, or a string that says why the operation
  is impossible."
  [shard f {:keys [response to], :as value}]
  (let [at    (update (:at value) :earliest max (:clock shard))
        value (assoc value :at at)
        shard (update shard :lease lease/as-of at)]
    (if (< (:latest at) (:earliest at))
      (str "its lease clock is " (:latest at) ", but this state began at " (:earliest at)
           " or later")
      (case f
        :create                     (if (= :absent (:status shard))
                                      (merge shard response)
                                      "the shard exists")
        :read                       (-> (observe shard (select-keys response [:status]) to)
                                        (observe response to))
        :lost-grant                 (lost-grant shard value)
        (:cancel :end-run :delete)  (after-run shard f)
        (request shard f value)))))
