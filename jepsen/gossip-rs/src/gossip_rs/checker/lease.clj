(ns gossip-rs.checker.lease
  "What `gossip-rs.checker.model` knows about a shard's recorded lease:

    :holders     the workers that may hold it, each with the position of its first
                 request. It is :unknown if any worker may
    :deadline    the lower bound of its deadline
    :latest      the upper bound, which differs after a request without a response
    :longest-ms  the longest duration that such a request asked for

  A moment `at` has the bounds :earliest and :latest. All times are on the lease clock."
  (:require
   [gossip-rs.checker.outcomes :refer [unbounded]]))

(def unknown
  "A lease from before the history."
  {:holders :unknown, :deadline 0, :latest unbounded})

(defn live?
  "True, false or :maybe."
  [lease at]
  (cond
    (or (nil? lease) (<= (:latest lease) (:earliest at))) false
    (< (:latest at) (:deadline lease))                    true
    :else                                                 :maybe))

(defn held-by?
  "True, false or :maybe. The worker's call returned at the position `to`."
  [{:keys [holders]} worker to]
  (cond
    (or (nil? worker) (= :unknown holders)) :maybe
    (not (< (get holders worker to) to))    false
    (next holders)                          :maybe
    :else                                   true))

(defn with-holder
  [lease worker]
  (cond-> lease
    worker (assoc :holders {worker -1})))

(defn extend-by
  "The lease after a grant or renewal for one of these durations. Without any, its
  length is unknown. A deadline never moves back."
  [lease at durations]
  (let [shortest (if (seq durations) (reduce min durations) 1)
        longest  (if (seq durations) (reduce max durations) unbounded)]
    (-> lease
        (update :deadline (fnil max 0) (+ (:earliest at) shortest))
        (update :latest (fnil max 0) (+ (:latest at) longest))
        (update :longest-ms (fnil max 0) longest))))

(defn as-of
  "The lease at a later moment, by which all its requests have taken effect."
  [{:keys [deadline longest-ms], :as lease} at]
  (cond-> lease
    longest-ms (update :latest min (max deadline (+ (:latest at) longest-ms)))))

(defn assume-live
  [lease at]
  (update lease :deadline max (inc (:earliest at))))

(defn assume-ended
  [lease at]
  (some-> lease (update :latest min (:latest at))))

(defn may-end-at?
  [lease deadline]
  (<= (:deadline lease) deadline (:latest lease)))

(defn with-deadline
  [lease deadline]
  {:holders (:holders lease), :deadline deadline, :latest deadline})

(defn describe
  [{:keys [holders deadline latest]}]
  (str "held by " (if (and (map? holders) (not (next holders)))
                    (ffirst holders)
                    "a worker without a response")
       " until " deadline (when (< deadline latest) " or later")))
