(ns gossip-rs.history
  "Turns a history into calls, for the checkers. A call has:

    :f, :type       its operation, and how it completed
    :in, :out       the value of its invocation, and that of an :ok completion
    :error, :log    from its completion
    :from, :to      positions in the history. A call without a response never ends
    :began, :ended  times in nanoseconds"
  (:require
   [clojure.string :as str]))

(def never
  "The end of a call without a response."
  Long/MAX_VALUE)

(defn- begin
  [position {:keys [f value time]}]
  {:f f, :type :info, :in value, :from position, :to never, :began time})

(defn- finish
  [call position {:keys [type value time], :as op}]
  (cond-> (-> (merge call (select-keys op [:error :log :duplicated?]))
              (assoc :type type, :ended time))
    (= :ok type)      (assoc :out value)
    (not= :info type) (assoc :to position)))

(defn calls
  "The calls of the suite's client, in the order of their invocations. Those of a
  workload's own client have a qualified :f."
  [history]
  (->> (map-indexed vector history)
       (reduce (fn [[calls pending] [position {:keys [process type f], :as op}]]
                 (cond
                   (or (= :nemesis process) (qualified-keyword? f))
                   [calls pending]

                   (= :invoke type)
                   [(conj calls (begin position op))
                    (assoc pending process (count calls))]

                   (pending process)
                   [(update calls (pending process) finish position op)
                    (dissoc pending process)]

                   :else
                   [calls pending]))
               [[] {}])
       first))

(def grants
  "The operations that take a lease."
  #{:acquire :claim})

(def writes
  "The operations that need a lease."
  #{:renew :checkpoint :release :complete :park :split-replace :split-residual})

(def shard-mutations
  (-> #{:unpark :skip} (into grants) (into writes)))

(def run-mutations
  #{:create-run :register :start-run :set-run-limit :complete-run :fail-run :cancel-run
    :delete-run})

(def mutations
  (into shard-mutations run-mutations))

(def evictable
  "The operations whose responses a shard's op log keeps only for a while."
  (disj shard-mutations :complete :skip :split-replace :split-residual))

(defn ok?
  [call]
  (= :ok (:type call)))

(defn ssh-failed?
  "Whether SSH kept the suite from learning the outcome of a call or an operation."
  [{:keys [error]}]
  (and (vector? error) (= :ssh-failed (first error))))

(defn ^:excuse possible?
  "Whether a call may have had an effect."
  [call]
  (not= :fail (:type call)))

(defn grant?
  "Whether a call was granted a lease."
  [call]
  (and (ok? call) (contains? grants (:f call))))

(defn position
  "A call's completion, or its invocation if it has no response."
  [{:keys [from to]}]
  (if (= never to) from to))

(defn request
  "Identifies the request of which a call is one try."
  [{:keys [f in]}]
  (or (:op-id in) [f in]))

(defn shard
  [{:keys [in out]}]
  (or (:shard out) (:shard in)))

(defn ^:excuse root
  "The registered shard from which a shard descends. Children are named ROOT~N."
  [shard]
  (first (str/split shard #"~")))

(defn fence
  [{:keys [in out]}]
  (or (:fence out) (:fence in)))

(defn by-shard
  [calls]
  (dissoc (group-by shard calls) nil))

(defn runs-by-shard
  "Maps each shard to its run, from requests, splits and reads."
  [calls]
  (reduce (fn [runs {:keys [in out], :as call}]
            (if-let [run (or (:run in) (runs (shard call)))]
              (->> (concat (:shards in) (:shards out) (:children out) [(:residual out)])
                   (keep :shard)
                   (cons (shard call))
                   (remove nil?)
                   (reduce #(assoc %1 %2 run) runs))
              runs))
          {}
          (filter possible? calls)))

(defn ^:excuse with-first-tries
  "Adds :since to each call: the position of its request's first try. A retry
  may get the response of an effect that happened at any time since then."
  [calls]
  (let [first-try (into {} (map (juxt request :from)) (reverse calls))]
    (mapv #(assoc % :since (first-try (request %))) calls)))

(defn ^:excuse merge-retries
  "Makes one call of each request's tries, from the first try to the first
  response."
  [calls]
  (let [tries  (vals (group-by #(or (:op-id (:in %)) (:from %)) calls))
        merged (fn [tries]
                 (-> (or (first (filter ok? tries))
                         (first (filter possible? tries))
                         (last tries))
                     (assoc :from (:from (first tries)))))]
    (sort-by :from (map merged tries))))

(defn- ^:excuse stale?
  "Whether a read may show past states."
  [{:keys [in out]}]
  (some #(or (:stale %) (:stale? %)) [in out]))

(defn fresh?
  "Whether a call is a read, other than a stale one."
  [{:keys [f], :as call}]
  (and (#{:read-shard :read-run} f)
       (not (stale? call))))

(defn fresh-read?
  "Whether a call is a successful read, other than a stale one."
  [call]
  (and (ok? call) (fresh? call)))

(defn records
  "Each shard record that a fresh read returned, as [call record]."
  [calls]
  (for [{:keys [f out], :as call} (filter fresh-read? calls)
        record (case f
                 :read-shard [(assoc out :shard (shard call))]
                 :read-run   (:shards out))]
    [call record]))

(defn running-maxima
  "For each element, the one with the highest `k` up to it."
  [k elements]
  (when (seq elements)
    (reductions (partial max-key k) elements)))

(def ^:dynamic ^:private *on-violation*
  (constantly nil))

(defn violation
  "Reports a violation of the guarantee `id`, which these calls show, and returns it.
  It counts even if its checker then crashes or times out."
  [id message & calls]
  (doto {:id      id
         :message message
         :at      (vec (sort (map position calls)))}
    (*on-violation*)))

(defn verdict
  "False if there are violations. Otherwise true if the check was `conclusive?`,
  or else :unknown."
  [violations conclusive?]
  (cond
    (seq violations) false
    conclusive?      true
    :else            :unknown))

(defn attempt
  "Returns the result of `(check)`. If that throws, the result has the :error, and
  the violations that were found until then."
  [check]
  (let [found (atom [])]
    (try
      (binding [*on-violation* (juxt *on-violation* #(swap! found conj %))]
        (doto (check) (-> :violations dorun)))
      (catch InterruptedException e
        (throw e))
      (catch Throwable e
        {:valid?     (verdict @found false)
         :error      (str e)
         :trace      (mapv str (take 20 (.getStackTrace e)))
         :violations @found}))))
