(ns gossip-rs.part
  "A workload is composed of parts that run at the same time, each on its own
  threads. A part is a map whose keys are all optional:

    :names            the parts of `gossip-rs.side-load` that it provides, as a set
    :threads          the number of client threads that it needs (default 1)
    :init-generator   runs before the load
    :generator        runs while faults are injected
    :final-generator  finishes its work after the faults have ended
    :read-generator   reads the final state, after all parts have finished
    :views-generator  reads the gossip, after the last write
    :last-generator   runs last of all, and may destroy the cluster
    :handlers         {f (fn [test op] completion)}, for operations that are
                      not plain requests to the service. A failure of SSH in one ends
                      the run, unless its op is :optional?
    :setup-node       (fn [test node]), called before the node starts
    :teardown-node    (fn [test node])
    :events           a function that returns {f value}: scenarios that the
                      pass criteria require. An empty value means it was missed
    :checkers         {key checker}
    :wrap-client      (fn [client]) returns the client that the run uses
    :wrap-generator   (fn [generator]) does so for the generator of the whole run"
  (:require
   [clojure.string :as str]
   [gossip-rs.error :as error]
   [jepsen.checker :as checker]
   [jepsen.generator :as gen]))

(defn checker
  "A Jepsen checker from `(fn [test history] result)`."
  [check]
  (reify checker/Checker
    (check [_ test history _]
      (check test history))))

(def ^:private phases
  [:init-generator :generator :final-generator :read-generator
   :views-generator :last-generator])

(defn- phase-generator
  "Runs one phase of all parts, each on its own range of threads."
  [parts phase]
  (let [starts (reductions + 0 (map #(:threads % 1) parts))]
    (->> (map (fn [part start end]
                (gen/on-threads (set (range start end)) (phase part)))
              parts
              starts
              (rest starts))
         (remove nil?)
         (apply gen/any))))

(def ^:private part-keys
  (into #{:names :threads :handlers :checkers :events :hooks :setup-node :teardown-node
          :wrap-client :wrap-generator}
        phases))

(defn require-known-keys!
  "A key that nothing reads, such as a misspelt :checker, would silently drop a check."
  [known m]
  (when-let [unknown (seq (remove known (keys m)))]
    (error/usage-error! "the workload has unknown keys: " (str/join " " unknown)
                        ". It may have " (str/join " " (sort known)))))

(defn merge-distinct
  "Merges maps. A key that occurs twice would silently drop a check."
  [description maps]
  (when-let [repeated (seq (for [[k n] (frequencies (mapcat keys maps))
                                 :when (< 1 n)]
                             k))]
    (error/usage-error! "the workload needs other names for these " description ": "
                        (str/join " " repeated)))
  (into {} maps))

(defn- hooks
  [part]
  (cons (select-keys part [:setup-node :teardown-node])
        (:hooks part)))

(defn compose
  "Combines parts into a workload, ignoring nil. The result is a part too, in
  which :hooks lists the parts' node hooks."
  [& parts]
  (let [parts (remove nil? parts)]
    (run! (partial require-known-keys! part-keys) parts)
    (merge (zipmap phases (map (partial phase-generator parts) phases))
           {:wrap-client    (apply comp (keep :wrap-client parts))
            :wrap-generator (apply comp (keep :wrap-generator parts))}
           {:names    (into #{} (mapcat :names) parts)
            :threads  (reduce + (map #(:threads % 1) parts))
            :handlers (merge-distinct "handlers" (map :handlers parts))
            :checkers (merge-distinct "checkers" (map :checkers parts))
            :hooks    (mapcat hooks parts)
            :events   (fn []
                        (into {} (map #(%)) (keep :events parts)))})))
