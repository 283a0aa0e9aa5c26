(ns gossip-rs.faults
  "Lookups in the table of faults, which `gossip-verify` defines for both tiers.
  A row has the :f that starts the fault, those that stop it, and its effects."
  (:require
   [gossip-rs.verify :as verify]))

(defn- fault
  [start]
  (first (filter #(= start (:start %)) (:faults (verify/catalog)))))

(defn with-effects
  "A fault that has exactly these effects. Of :slow-sync and :slow-disk, it is the second."
  [effects]
  (last (filter #(= (set effects) (:effects %)) (:faults (verify/catalog)))))

(def ^:private exclusive-effects
  "Faults with effects from the same set would end each other."
  [#{:stops-node :pauses-node :restarts-node}
   #{:cuts-links :narrows-links}])

(defn interfere?
  "Whether the faults that these two :f start cannot be active together."
  [start other-start]
  (let [own    (:effects (fault start))
        others (:effects (fault other-start))]
    (boolean (or (some own others)
                 (some #(and (some % own) (some % others)) exclusive-effects)))))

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
