(ns gossip-rs.nemesis.client
  "Faults of the simulated workers: it pauses them between choosing a request and
  sending it, and it loses, delays or duplicates the requests of one node's
  clients. It injects them by wrapping the Jepsen client."
  (:require
   [gossip-rs.client.api :as api]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.step :as step]
   [jepsen.client :as client]))

(def ^:private no-faults
  "The state has the time until which each thread is :paused, each node's fault,
  and the number of operations that were :affected."
  {:paused {}, :faults {}, :affected 0})

(defn- unanswered
  [op message]
  (assoc op
         :type (if (api/reads (:f op)) :fail :info)
         :error [:lost message]))

(defn- invoke-twice
  "Sends a request twice at once. A mutation has failed only if both copies have,
  so this returns the second one's completion if only the first has failed."
  [op invoke]
  (let [pending  (future (invoke))
        original (invoke)
        copy     @pending
        decisive (if (and (api/mutations (:f op))
                          (= :fail (:type original))
                          (not= :fail (:type copy)))
                   copy
                   original)]
    (assoc decisive :duplicated? true)))

(defn invoke-with-fault
  [fault op invoke]
  (let [[kind ms] (if (sequential? fault) fault [fault])]
    (case kind
      :hang          (unanswered op "the request was lost")
      :lose-answers  (do (invoke)
                         (unanswered op "the response was lost"))
      :delay-answers (let [completion (invoke)]
                       (Thread/sleep (long ms))
                       completion)
      :duplicate     (invoke-twice op invoke))))

(defn- await-resume
  [state thread]
  (while (< (System/nanoTime) (get-in @state [:paused thread] Long/MIN_VALUE))
    (Thread/sleep 5)))

(defrecord FaultyClient [state client node]
  client/Client
  (open! [this test node]
    (assoc this :client (client/open! client test node), :node node))

  (setup! [_ test]
    (client/setup! client test))

  (invoke! [_ test {:keys [process f value], :as op}]
    (await-resume state (mod process (:concurrency test)))
    (let [invoke #(client/invoke! client test op)
          fault  (get-in @state [:faults (:node value node)])]
      (if (and fault (or (api/reads f) (api/mutations f)))
        (do (swap! state update :affected inc)
            (invoke-with-fault fault op invoke))
        (invoke))))

  (teardown! [_ test]
    (client/teardown! client test))

  (close! [_ test]
    (client/close! client test))

  client/Reusable
  (reusable? [_ test]
    (client/reusable? client test)))

(defn- pause!
  "A pause also ends by itself, because the load may end before it is resumed."
  [state {:keys [lease-ms]} workers]
  (let [until (+ (System/nanoTime) (* 1000000 (+ 500 (* 2 lease-ms))))]
    (swap! state update :paused into (zipmap workers (repeat until)))))

(defn- invoke!
  [state test {:keys [f value]}]
  (case f
    :pause-workers      (pause! state test (:workers value))
    :resume-workers     (swap! state assoc :paused {})
    :start-client-fault (swap! state #(-> (assoc % :affected 0)
                                          (assoc-in [:faults (:node value)]
                                                    (:how value))))
    :stop-client-fault  (swap! state assoc :faults {}))
  (when (and (= :stop-client-fault f) (zero? (:affected @state)))
    (step/no-effect! "no client met the fault")))

(defn package
  [_]
  (let [state (atom no-faults)]
    {:steps       (zipmap [:pause-workers :resume-workers :start-client-fault :stop-client-fault]
                          (repeat (partial invoke! state)))
     :wrap-client #(->FaultyClient state % nil)
     :heal-node   (fn [_ _] (reset! state no-faults))
     :perf        #{(faults/plot-style :start-client-fault "#E9E1A0")}}))
