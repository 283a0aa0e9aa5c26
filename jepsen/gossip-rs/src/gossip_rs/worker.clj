(ns gossip-rs.worker
  "The state of a simulated worker, which it updates from each response.

    :thread, :name   its Jepsen thread and its worker id
    :attempts        the number of operations that it has chosen
    :lease           the lease that it believes it holds, or nil
    :former-leases   its last few leases
    :succeeded       its last few successful mutations
    :children        the last few shards that it created by splitting
    :parked, :ended  the shards that it knows to be parked or terminal
    :fences          the highest fence that it was granted on each shard")

(defn worker
  "The initial state of the worker on this thread."
  [thread]
  {:thread        thread
   :name          (str "w" thread)
   :attempts      0
   :lease         nil
   :former-leases []
   :succeeded     []
   :children      []
   :parked        #{}
   :ended         #{}
   :fences        {}})

(defn lease-id
  "The fields that identify a lease in a request."
  [lease]
  (select-keys lease [:shard :worker :fence]))

(defn- remember
  "Appends an item, and keeps only the last four."
  [items item]
  (vec (take-last 4 (concat (remove #{item} items) [item]))))

(defn- drop-lease
  [{:keys [lease], :as worker}]
  (cond-> (assoc worker :lease nil)
    lease (update :former-leases remember lease)))

(defn- take-lease
  "A replayed grant may have ended long ago, so only a higher fence counts."
  [worker {:keys [shard fence], :as grant}]
  (if (and (= (:name worker) (:worker grant))
           (< (get-in worker [:fences shard] -1) fence))
    (-> (drop-lease worker)
        (assoc :lease (select-keys grant [:shard :worker :fence :start :end
                                          :cursor :ids :believed-until]))
        (assoc-in [:fences shard] fence))
    worker))

(defn- record-checkpoint
  "The next checkpoint must extend this one's ids, even if it got no response."
  [worker {:keys [type value]}]
  (let [written (select-keys value (if (= :ok type) [:ids :cursor] [:ids]))
        record  (fn [lease]
                  (if (and (= (lease-id lease) (lease-id value))
                           (< (count (:ids lease)) (count (:ids value))))
                    (merge lease written)
                    lease))]
    (-> worker
        (update :lease record)
        (update :former-leases (partial mapv record)))))

(defn- update-lease
  [worker lease-lost {:keys [type f value error], :as completion}]
  (let [current? (and (:lease worker)
                      (= (lease-id (:lease worker)) (lease-id value)))]
    (cond
      (= :fail type)
      (cond-> worker
        (and current? (lease-lost (first error))) drop-lease)

      (= :checkpoint f)
      (record-checkpoint worker completion)

      (and current? (#{:release :complete :park :split-replace} f))
      (drop-lease worker)

      (= :info type)
      worker

      (#{:acquire :claim} f)
      (take-lease worker value)

      (and current? (= :renew f))
      (assoc-in worker [:lease :believed-until] (:believed-until value))

      (and current? (= :split-residual f))
      (assoc-in worker [:lease :end] (:at value))

      :else
      worker)))

(defn- shard-status
  "The status that a completion shows for its shard: :active, :parked, :ended
  or nil."
  [{:keys [type f value error]}]
  (if (= :ok type)
    (case f
      (:complete :split-replace :skip) :ended
      :park                            :parked
      :unpark                          :active
      :read-shard                      (#{:active :parked} (:status value))
      nil)
    (case (first error)
      :shard-terminal   :ended
      :shard-parked     :parked
      :shard-not-parked :active
      nil)))

(defn- update-shards
  [worker {{:keys [shard children residual]} :value, :as completion}]
  (let [status  (shard-status completion)
        created (keep :shard (cons residual children))]
    (cond-> (update worker :children #(reduce remember % created))
      (= :ended status)          (update :ended conj shard)
      (= :parked status)         (update :parked conj shard)
      (#{:active :ended} status) (update :parked disj shard))))

(def ^:private replayable
  #{:acquire :claim :checkpoint :release :complete
    :split-replace :split-residual})

(defn update-worker
  "The worker's state after an operation has completed. `lease-lost` is the set
  of error reasons that end a lease."
  [lease-lost worker op completion]
  (cond-> (-> worker
              (update-lease lease-lost completion)
              (update-shards completion))
    (and (= :ok (:type completion)) (replayable (:f op)))
    (update :succeeded remember (dissoc op :retry?))))
