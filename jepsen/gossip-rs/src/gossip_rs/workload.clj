(ns gossip-rs.workload
  "Finds the workloads. Each is a namespace `gossip-rs.workload.NAME`. The first
  paragraph of its docstring appears in --help, and its function `workload` takes
  the run's settings and returns the result of `gossip-rs.part/compose`.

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
  (let [workload (extension/load-function parent (:workload opts) "workload" "--workload")]
    (workload opts)))
