(ns gossip-rs.checker.subhistory
  "Builds the derived histories that Knossos and Elle check."
  (:require
   [jepsen.history :as history]))

(defn history
  "Builds a Jepsen history from operations with :from and :to positions. Each gets
  its own process, because one without a response never ends."
  [ops]
  (->> (for [[process op]    (map-indexed vector ops)
             [position type] [[(:from op) :invoke] [(:to op) (:type op)]]]
         [position {:process process, :type type, :f (:f op), :value (:value op)}])
       (sort-by first)
       (map-indexed (fn [index [_ op]]
                      (assoc op :index index, :time index)))
       history/history
       ;; Otherwise it is built inside a fold, which can deadlock a small pool.
       history/ensure-pair-index))
