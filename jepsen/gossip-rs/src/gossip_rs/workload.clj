(ns gossip-rs.workload
  "Finds the workloads. Each is a namespace `gossip-rs.workload.NAME`. The first
  paragraph of its docstring appears in --help, and its function `workload` takes
  the run's settings and returns the result of `gossip-rs.part/compose`, or a map
  in Jepsen's usual form: see `gossip-rs.part.own-client`.

  Only `build` loads a workload, and with it Jepsen."
  (:require
   [gossip-rs.extension :as extension]))

(def ^:private parent "gossip-rs.workload")

(defn names
  []
  (extension/names parent))

(defn description
  [name]
  (extension/description parent name))

(defn build
  "Builds the workload that `opts` names."
  [opts]
  (let [function (extension/load-function parent (:workload opts) "workload" "--workload")
        workload (function (assoc opts :concurrency (:workers opts)))]
    (if (some #(contains? workload %) [:client :checker])
      ((requiring-resolve 'gossip-rs.part.own-client/as-parts) workload opts)
      workload)))
