(ns gossip-rs.part.own-client
  "Runs a workload in Jepsen's usual form, which has these keys:

    :client, :generator, :checker
    :final-generator  optional; runs after the faults have ended
    :wrap-generator   optional; is given the generator of the whole run

  It gets threads of its own. In the history, the :f of its operations has the
  workload's name as its namespace, so that no other checker mistakes them for the
  suite's. Its client, generators and checker see them without that namespace."
  (:require
   [clojure.string :as str]
   [gossip-rs.error :as error]
   [gossip-rs.part :as part]
   [gossip-rs.part.leases :as leases]
   [jepsen.checker :as checker]
   [jepsen.client :as client]
   [jepsen.generator :as gen]
   [jepsen.history :as history]))

(def ^:private background-rate
  "Operations a second of the lease workers, which the common checkers need."
  30)

(defn- own?
  [op]
  (qualified-keyword? (:f op)))

(defn- toggle-namespace
  "Adds the workload's namespace to an operation's :f, or removes it."
  [workload {:keys [f], :as op}]
  (cond-> op
    f (assoc :f (keyword (when-not (own? op) workload) (name f)))))

(defrecord Renamed [rename gen]
  gen/Generator
  (op [this test ctx]
    (when-let [[op gen] (gen/op gen test ctx)]
      [(if (= :pending op) op (rename op))
       (assoc this :gen gen)]))

  (update [this test ctx event]
    (assoc this :gen (gen/update gen test ctx (rename event)))))

(defn- close-own!
  [opened test]
  (some-> (:client @opened) (client/close! test))
  (reset! opened nil))

(defn- client-for
  "As in Jepsen, each process gets a new client, unless the last one is reusable."
  [{:keys [own opened node]} test process]
  (when-not (and @opened
                 (or (= process (:process @opened))
                     (client/is-reusable? (:client @opened) test)))
    (close-own! opened test)
    (reset! opened {:process process, :client (client/open! own test node)}))
  (:client @opened))

(defn- invoke-own!
  [this test op]
  (let [opened (try
                 (client-for this test (:process op))
                 (catch Exception e e))]
    (if (instance? Exception opened)
      (assoc op :type :fail, :error [:no-client (ex-message opened)])
      (client/invoke! opened test op))))

(defrecord BothClients [suite own rename node opened]
  client/Client
  (open! [this test node]
    (assoc this :suite (client/open! suite test node), :node node, :opened (atom nil)))

  (setup! [this test]
    (client/setup! (client-for this test nil) test))

  (invoke! [this test op]
    (if (own? op)
      (rename (invoke-own! this test (rename op)))
      (client/invoke! suite test op)))

  (teardown! [this test]
    (client/teardown! (client-for this test nil) test))

  (close! [_ test]
    (close-own! opened test)
    (client/close! suite test))

  client/Reusable
  (reusable? [_ _]
    true))

(defn- with-evidence
  "A checker's pass says nothing about an operation that never succeeded."
  [{:keys [valid?], :as result} ops]
  (let [succeeded (frequencies (map :f (filter history/ok? ops)))
        missing   (remove succeeded (distinct (map :f ops)))]
    (cond
      (not (true? valid?)) result
      (or (empty? ops)
          (seq missing))   (assoc result
                                  :valid? :unknown
                                  :summary (str "no operation succeeded: " (str/join " " missing))
                                  :too-little-evidence? true)
      :else                (merge {:summary (str/join ", " (for [[f n] succeeded]
                                                             (str n " " (name f) " ok")))}
                                  result))))

(defn- own-checker
  [inner rename]
  (reify checker/Checker
    (check [_ test history opts]
      (let [ops (->> history
                     (filter #(or (own? %) (= :nemesis (:process %))))
                     (mapv #(cond-> % (own? %) rename)))
            own (history/ensure-pair-index (history/history ops))]
        (with-evidence (checker/check inner test own opts)
                       (filter history/client-op? ops))))))

(defn- require-valid!
  [workload]
  (part/require-known-keys! #{:client :generator :checker :final-generator :wrap-generator}
                            workload)
  (when-let [missing (seq (remove workload [:client :generator :checker]))]
    (error/usage-error! "the workload lacks " (str/join " " missing))))

(defn as-parts
  "Converts a workload in Jepsen's usual form to a composed one."
  [{:keys [client generator checker final-generator wrap-generator], :as workload} opts]
  (require-valid! workload)
  (let [rename  (partial toggle-namespace (:workload opts))
        renamed (partial ->Renamed rename)]
    (part/compose
      (leases/background-part (assoc opts :rate background-rate))
      {:threads         (:workers opts)
       :generator       (renamed (gen/stagger (/ (:rate opts)) generator))
       :final-generator (renamed final-generator)
       :checkers        {(keyword (:workload opts)) (own-checker checker rename)}
       :wrap-client     #(map->BothClients {:suite %, :own client, :rename rename})
       :wrap-generator  (when wrap-generator
                          (comp renamed wrap-generator renamed))})))
