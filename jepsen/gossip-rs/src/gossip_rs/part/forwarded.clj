(ns gossip-rs.part.forwarded
  "Sends writes that the nodes must forward to the leader, and checks that each
  response tells the truth.

  Each write creates a new run, and is sent once. The run must then exist after a
  success, and must not exist after a definite failure."
  (:require
   [gossip-rs.client :as client]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.part :as part]
   [gossip-rs.random :as random]
   [jepsen.generator :as gen]))

(def ^:private timeout-ms
  "Long enough for a node to notice that the leader has gone."
  5000)

(defn- create!
  "Returns :created, :rejected or :unknown."
  [conn node request]
  (try
    (connection/call conn node "RunService/CreateRun" request timeout-ms)
    :created
    (catch clojure.lang.ExceptionInfo e
      (cond
        (not (grpc/error? e))    (throw e)
        (:definite? (ex-data e)) :rejected
        :else                    :unknown))))

(defn- exists?
  [conn run]
  (try
    (some? (connection/call-with-retries conn "RunService/GetRun" run))
    (catch clojure.lang.ExceptionInfo e
      (if (= :run-not-found (:reason (ex-data e)))
        false
        (throw e)))))

(defn- write!
  [test conn {:keys [via number]}]
  (let [run     {:tenant "forwarded", :run (str "run-" number)}
        op-id   (random/op-id (random/rng (:test-seed test) "forward" number))
        outcome (create! conn via (assoc run :op-id op-id))]
    {:outcome outcome, :exists? (exists? conn run)}))

(defn- ^:check violation
  [{{:keys [via outcome exists?]} :value, index :index}]
  (when (= outcome (if exists? :rejected :created))
    {:id      (if exists? "L" "S8")
     :message (if exists?
                (str "a forwarded write took effect, although " via " rejected it")
                (str via " acknowledged a forwarded write that was lost"))
     :at      [index]}))

(defn check
  [_ history]
  (let [writes     (filter #(and (= :forward (:f %)) (= :ok (:type %))) history)
        violations (vec (keep violation writes))]
    {:valid?     (cond
                   (seq violations)                     false
                   (some (comp :exists? :value) writes) true
                   :else                                :unknown)
     :summary    (str (count writes) " writes")
     :violations violations
     :too-little-evidence? (not-any? #(= :forward (:f %)) history)}))

(defn- handle
  [test op]
  (let [handler (client/read-handler (partial write! test))]
    (handler (assoc test :headers {"gossip-forward" "1"}) op)))

(defn part
  "The result is nil unless the schedule arms fault points."
  [{:keys [nodes fault-points?]}]
  (when fault-points?
    {:names     #{:forwarded}
     :handlers  {:forward handle}
     :checkers  {:forwarded (part/checker check)}
     :generator (gen/delay 0.2 (map-indexed (fn [number node]
                                              {:f :forward, :value {:via node, :number number}})
                                            (cycle nodes)))}))
