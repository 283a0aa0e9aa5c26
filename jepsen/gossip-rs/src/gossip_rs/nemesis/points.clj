(ns gossip-rs.nemesis.points
  "Holds one exchange at a named point in the leader, so that the next kill, pause
  or partition hits it there. A file with the point's name arms it. The node renames
  that file to `reached`, and waits until it is removed."
  (:require
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.node :as node]
   [jepsen.control :as c]))

(def ^:private folder
  (node/path "points"))

(def ^:private timeout-ms
  "How long a fault waits for an exchange to reach the armed point."
  4000)

;; `state` is an atom with the :armed point, and then with the one that a fault :hit.

(defn- arm!
  [state test {{:keys [point]} :value}]
  (reset! state {:armed point})
  (step/on-nodes! test (:nodes test)
                  (fn [_ _]
                    (node/sh "mkdir -p " folder " && touch " folder "/" (name point)))))

(defn- reached?
  [test]
  (some val (c/on-nodes test (fn [_ _] (node/exists? (str folder "/reached"))))))

(defn- await-exchange!
  [state test op]
  (when-let [point (and (#{:kill :power-loss :pause :start-partition} (:f op))
                        (:armed @state))]
    (reset! state {})
    (let [deadline (+ (System/currentTimeMillis) timeout-ms)]
      (loop []
        (cond
          (reached? test)                         (reset! state {:hit point})
          (< (System/currentTimeMillis) deadline) (do (Thread/sleep 50)
                                                      (recur)))))))

(defn- release-node!
  [_ _]
  (node/repeatable-sh "rm -rf " folder))

(defn- release!
  [state test _]
  (let [[{:keys [hit]}] (reset-vals! state {})]
    (step/on-nodes! test (:nodes test) release-node!)
    (if hit
      {:value {:point hit}}
      (step/no-effect! "no exchange reached the point before a fault"))))

(defn package
  [{:keys [fault-points?]}]
  (let [state (atom {})]
    (cond-> {:steps {:arm-point     (partial arm! state)
                     :release-point (partial release! state)}
             :perf  #{(faults/plot-style :arm-point "#C0C0C0")}}
      fault-points? (assoc :setup-node (constantly {:test-flags ["--fault-points" folder]})
                           :before-step (partial await-exchange! state)
                           :heal-node release-node!))))
