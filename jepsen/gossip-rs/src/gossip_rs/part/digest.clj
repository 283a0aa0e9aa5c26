(ns gossip-rs.part.digest
  "Compares the nodes' states with `gossipctl digest`. Every run with several nodes
  does so after its final reads."
  (:require
   [clojure.string :as str]
   [gossip-rs.checker.digest :as digest]
   [gossip-rs.gossipctl :as gossipctl]
   [gossip-rs.part :as part]))

(defn- compare-states
  [test op]
  (if (gossipctl/program test)
    (let [{:keys [exit output]} (gossipctl/run-to-end! test (:nodes test)
                                                       ["digest" "--timeout" "30s"])
          summary (second (re-find #"\"summary\":\"((?:[^\"\\]|\\.)*)\"" output))]
      (assoc op :type :ok, :value {:exit exit, :summary (or summary (str/trim output))}))
    (assoc op :type :fail, :error [:not-done "gossipctl is not installed"])))

(defn add-to
  "Adds the comparison to a composed workload."
  [workload {:keys [nodes]}]
  (if (next nodes)
    (let [add #(part/merge-distinct %2 [%1 {:digest %3}])]
      (-> workload
          (update :views-generator #(vector {:f :digest, :value {}} %))
          (update :handlers add "handlers" compare-states)
          (update :checkers add "checkers" (part/checker digest/check))))
    workload))
