(ns gossip-rs.checker.model
  "The sequential specification of one shard, which Knossos checks against.

  The state has the shard's :status, :fence, :cursor, and its recorded lease's
  :holder and :deadline. Responses carry the lease clock, so the model knows
  whether a lease was live. That lets it check takeovers and refusals.

  Some values are not known exactly:

    :fence nil        until the first response: deleting a run raises the
                      initial fence of later shards
    :cursor :unknown  a child may inherit its parent's cursor
    :holder :unknown  after a grant whose response was lost
    :extended? true   the deadline is only a lower bound, after a lost response")

(defn init
  [root?]
  {:status   :active
   :fence    nil
   :cursor   (if root? nil :unknown)
   :holder   nil
   :deadline nil})

(defn- certainly-live?
  [{:keys [holder deadline]} clock]
  (and holder clock (< clock deadline)))

(defn- ^:excuse possibly-live?
  [{:keys [holder deadline extended?]} clock]
  (and holder (or extended? (nil? clock) (< clock deadline))))

(defn- ^:excuse fence?
  [shard fence]
  (or (nil? (:fence shard)) (= fence (:fence shard))))

(defn- ^:excuse cursor?
  [shard cursor]
  (or (= :unknown (:cursor shard)) (= cursor (:cursor shard))))

(defn- regresses?
  [{current :cursor} cursor]
  (and (string? current) (neg? (compare cursor current))))

(defn- end-lease
  [shard status]
  (-> (dissoc shard :extended?)
      (assoc :status status, :holder nil, :deadline nil)))

(defn- status-error
  [shard]
  (str "the shard is " (name (:status shard))))

(defn- ^:check grant
  [shard {:keys [worker fence cursor granted deadline]}]
  (cond
    (not= :active (:status shard))
    (status-error shard)

    (certainly-live? shard granted)
    (str "the lease of " (:holder shard) " is live for another "
         (- (:deadline shard) granted) " ms")

    (not (fence? shard (dec fence)))
    (str "it has fence " fence ", which does not follow " (:fence shard))

    (not (cursor? shard cursor))
    (str "it has cursor " (pr-str cursor) " instead of " (pr-str (:cursor shard)))

    :else
    (assoc (end-lease shard :active)
           :fence fence, :cursor cursor, :holder worker, :deadline deadline)))

(defn- lost-grant
  "A grant whose response was lost. Without a fence, it is the shard's first."
  [shard {:keys [fence]}]
  (if (and (= :active (:status shard))
           (if fence (fence? shard (dec fence)) (nil? (:fence shard))))
    (assoc shard :fence fence, :holder :unknown, :deadline 0, :extended? true)
    "it cannot have happened here"))

(defn- ^:check write
  [shard f {:keys [fence cursor clock deadline]}]
  (cond
    (not= :active (:status shard))
    (status-error shard)

    (not (fence? shard fence))
    (str "it has fence " fence ", but the shard has " (:fence shard))

    (not (possibly-live? shard clock))
    "the lease has ended"

    (and cursor (regresses? shard cursor))
    (str "it moves the cursor back from " (:cursor shard))

    :else
    (let [shard (cond-> shard cursor (assoc :cursor cursor))]
      (case f
        :renew         (if deadline
                         (update shard :deadline max deadline)
                         (assoc shard :extended? true))
        :release       (end-lease shard :active)
        :park          (end-lease shard :parked)
        :complete      (end-lease shard :done)
        :split-replace (end-lease shard :split)
        shard))))

(def refusals
  "The error reasons that the model checks."
  #{:shard-terminal :shard-parked :shard-not-parked :lease-held :fence-mismatch
    :lease-expired :cursor-regression})

(defn- ^:check refusal
  [{:keys [status], :as shard} {:keys [reason fence cursor clock]}]
  (if (case reason
        :shard-terminal    (#{:done :split :cancelled} status)
        :shard-parked      (= :parked status)
        :shard-not-parked  (= :active status)
        :lease-held        (possibly-live? shard clock)
        :fence-mismatch    (and (= :active status) (not= fence (:fence shard)))
        :lease-expired     (and (= :active status)
                                (fence? shard fence)
                                (not (certainly-live? shard clock)))
        :cursor-regression (or (= :unknown (:cursor shard)) (regresses? shard cursor)))
    shard
    (str (name reason) " does not apply")))

(defn- ^:check read-record
  "Compares each field that the record has and the model knows."
  [shard record]
  (let [known (-> (select-keys shard [:status :fence :cursor :holder])
                  (update :fence #(or % :unknown)))
        wrong (first (for [[k value] known
                           :when     (and (contains? record k)
                                          (not= :unknown value)
                                          (not= value (k record)))]
                       k))]
    (if wrong
      (str "it shows the " (name wrong) " " (pr-str (wrong record))
           " instead of " (pr-str (wrong known)))
      (merge shard (select-keys record [:fence :cursor])))))

(defn- ^:check unless-parked
  [shard next-state]
  (if (= :parked (:status shard))
    next-state
    (status-error shard)))

(defn step
  "Returns the state after an operation, or a string that says why the operation
  is impossible."
  [shard f value]
  (let [raise-fence #(update % :fence (fn [fence] (some-> fence inc)))]
    (case f
      :grant      (grant shard value)
      :lost-grant (lost-grant shard value)
      :refusal    (refusal shard value)
      :read       (read-record shard value)
      :unpark     (unless-parked shard (raise-fence (assoc shard :status :active)))
      :skip       (unless-parked shard (assoc shard :status :done))
      :cancel     (if (#{:active :parked} (:status shard))
                    (raise-fence (end-lease shard :cancelled))
                    shard)
      (write shard f value))))

(defn describe
  [{:keys [status fence holder]}]
  (str (name status)
       (when fence (str ", fence " fence))
       (when holder (str ", held by " (name holder)))))
