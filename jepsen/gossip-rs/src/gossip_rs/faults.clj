(ns gossip-rs.faults
  "Lookups in the table of faults, which `gossip-verify` defines for both tiers.
  A row has the :f that starts the fault, those that stop it, and its effects."
  (:require
   [gossip-rs.verify :as verify]))

(defn- fault
  [start]
  (first (filter #(= start (:start %)) (:faults (verify/catalog)))))

(defn reduces-quorum?
  "Whether the fault that this :f starts takes nodes down, cuts their links or
  slows their disks."
  [start]
  (boolean (some #{:stops-node :pauses-node :cuts-links :slows-syncs}
                 (:effects (fault start)))))

(defn plot-style
  "How Jepsen's plots draw the fault that this :f starts. Faults with the same
  stop operation share a style, because a plot assigns each :f to only one."
  [start color]
  (let [{:keys [name stop]} (fault start)
        same-stop           (filter #(= stop (:stop %)) (:faults (verify/catalog)))]
    {:name       name
     :start      (set (map :start same-stop))
     :stop       stop
     :color      color
     ;; Transparent. A line for each step would cover the plot.
     :line-color "#FF000000"}))
