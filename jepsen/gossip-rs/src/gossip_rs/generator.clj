(ns gossip-rs.generator
  "Generators that react to responses.

  A mutation without a response is retried with the same op id until it has one,
  so that the checkers learn what happened to it. A retry has `:retry? true`, and
  keeps the original's `:first-sent` time, from which its lease is counted."
  (:require
   [jepsen.generator :as gen]))

(defn- completion?
  [event]
  (contains? #{:ok :fail :info} (:type event)))

(defn- unanswered?
  "A workload's own client, whose operations have a qualified :f, gets no retries."
  [event]
  (and (= :info (:type event))
       (simple-keyword? (:f event))
       (some? (:op-id (:value event)))))

(defn- retry
  [event]
  (-> (select-keys event [:f :value :wait-ms :first-sent])
      (assoc :retry? true)))

(defn- next-for-thread
  "Returns [op thread], or nil if the thread has finished."
  [{:keys [next-op]} thread time]
  (if-let [op (:retry thread)]
    [op (dissoc thread :retry)]
    (when-let [[op state] (next-op (:state thread) time)]
      [(merge {:first-sent time} op)
       (assoc thread :state state)])))

(defn- start-threads
  "Spreads the threads' first operations over one interval."
  [{:keys [init rate]} ctx]
  (let [ids     (sort (gen/all-threads ctx))
        spacing (/ 1e9 rate)]
    (into {}
          (for [[i id] (map-indexed vector ids)]
            [id {:state    (init id)
                 :due      (+ (:time ctx) (long (* i spacing)))
                 :interval (long (* (count ids) spacing))}]))))

(defrecord StateMachines [opts threads]
  gen/Generator
  (op [this test ctx]
    (let [threads (or threads (start-threads opts ctx))
          free    (sort (filter threads (gen/free-threads ctx)))]
      (cond
        (empty? threads) nil
        (empty? free)    [:pending this]
        :else
        (let [id   (apply min-key (comp :due threads) (reverse free))
              time (max (:time ctx) (:due (threads id)))]
          (if-let [[op thread] (next-for-thread opts (threads id) time)]
            (let [process (gen/thread->process ctx id)
                  thread  (assoc thread
                                 :op op
                                 :due (+ time (:interval thread)))]
              [(gen/fill-in-op (assoc op :process process, :time time) ctx)
               (assoc this :threads (assoc threads id thread))])
            (gen/op (assoc this :threads (dissoc threads id)) test ctx))))))

  (update [this _ ctx event]
    (let [id     (gen/process->thread ctx (:process event))
          thread (get threads id)]
      (if (and (:op thread) (completion? event))
        (assoc-in this [:threads id]
                  (cond-> (update thread :state (:update opts) (:op thread) event)
                    (unanswered? event) (assoc :retry (retry event))))
        this))))

(defn state-machines
  "Runs a state machine on each thread. Options:

    :rate     operations a second, for all threads together
    :init     (fn [thread] state)
    :next-op  (fn [state time] [op state]), or nil when the thread has finished
    :update   (fn [state op completion] state)"
  [opts]
  (->StateMachines opts nil))

(defrecord Until [f state gen]
  gen/Generator
  (op [this test ctx]
    (when-not (reduced? state)
      (when-let [[op gen] (gen/op gen test ctx)]
        [op (assoc this :gen gen)])))

  (update [this test ctx event]
    (if (reduced? state)
      this
      (assoc this
             :state (f state event)
             :gen (gen/update gen test ctx event)))))

(defn reduce-until
  "Reduces the events of `gen` with `f`, and stops once `f` returns a reduced
  value."
  [f init gen]
  (->Until f init gen))

(defn until
  "Stops `gen` after the first event that matches `pred`."
  [pred gen]
  (reduce-until #(when (pred %2) (reduced true)) nil gen))

(def ^:private final-reasons
  #{:run-not-found :run-ended :run-unfinished :run-not-ended})

(defn with-retries
  "Repeats an operation until it succeeds, fails for good, or time is up."
  [seconds op]
  (->> (cons op (repeat (assoc op :retry? true)))
       (gen/delay 0.1)
       (until (fn [{:keys [type f error]}]
                (and (= (:f op) f)
                     (or (= :ok type)
                         (final-reasons (first error))))))
       (gen/time-limit seconds)))

(defrecord TrackUnanswered [unanswered gen]
  gen/Generator
  (op [this test ctx]
    (when-let [[op gen] (gen/op gen (assoc test ::unanswered unanswered) ctx)]
      [op (assoc this :gen gen)]))

  (update [this test ctx event]
    (let [op-id (:op-id (:value event))
          this  (assoc this :gen (gen/update gen test ctx event))]
      (cond
        (unanswered? event)
        (assoc-in this [:unanswered op-id] (retry event))

        (and op-id (completion? event))
        (assoc this :unanswered (dissoc unanswered op-id))

        :else
        this))))

(defn track-unanswered
  "Keeps the mutations of `gen` that have no response, for `retry-unanswered`."
  [gen]
  (->TrackUnanswered (sorted-map) gen))

(def retry-unanswered
  "Retries every mutation that has no response. Needs a single thread."
  (gen/delay 0.02 (fn [test _] (first (vals (::unanswered test))))))

(defrecord UnchangedWhilePending [gen]
  gen/Generator
  (op [this test ctx]
    (when-let [[op gen] (gen/op gen test ctx)]
      (if (= :pending op)
        [:pending this]
        [op (assoc this :gen gen)])))

  (update [this test ctx event]
    (assoc this :gen (gen/update gen test ctx event))))

(defn unchanged-while-pending
  "Jepsen keeps what a function has returned while its thread was still busy. Our
  functions decide by the previous response, so this calls them again."
  [gen]
  (->UnchangedWhilePending gen))
