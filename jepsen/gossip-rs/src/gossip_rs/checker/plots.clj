(ns gossip-rs.checker.plots
  "Jepsen's plots and statistics. They never affect the verdict, so a machine
  without gnuplot gets the same one."
  (:require
   [clojure.tools.logging :refer [warn]]
   [gnuplot.core :as gnuplot]
   [gossip-rs.client.api :as api]
   [jepsen.checker :as checker]
   [jepsen.checker.perf :as perf]
   [jepsen.checker.timeline :as timeline]
   [jepsen.history :as history]))

(defn- informational
  [inner]
  (reify checker/Checker
    (check [_ test history opts]
      (try
        (assoc (checker/check inner test history opts) :valid? true)
        (catch Exception e
          (warn "a plot was not drawn:" (ex-message e))
          {:valid? true})))))

(def ^:private max-named
  "The legend has a row for each :f and outcome, and gnuplot has few kinds of point."
  11)

(defn- request?
  [{:keys [f]}]
  (or (api/reads f) (api/mutations f) (qualified-keyword? f)))

(defn- named-fs
  "The operations of a workload's own client, and then the most frequent ones."
  [history]
  (->> (frequencies (map :f (filter request? history)))
       (sort-by (fn [[f n]] [(simple-keyword? f) (- n)]))
       (into #{} (comp (map key) (take max-named)))))

(defn- plotted-f
  "Operations that are no requests are left out."
  [named {:keys [process f event?], :as op}]
  (cond
    (= :nemesis process) (when-not (or event? (= :heal f)) f)
    (request? op)        (get named f :other)))

(defn- large-preamble
  "In Jepsen's 900 by 400 pixels, the legend would leave no room for the plot."
  [preamble path]
  (concat (preamble path)
          [[:set :term :png :truecolor :size (gnuplot/list 1600 1000)]]))

(defn- perf
  [styles]
  (reify checker/Checker
    (check [_ test history opts]
      (let [named (named-fs history)
            ops   (for [op    history
                        :let  [f (plotted-f named op)]
                        :when f]
                    (assoc (select-keys op [:process :type :time]) :f f))]
        (with-redefs [perf/preamble (partial large-preamble perf/preamble)]
          (checker/check (checker/perf {:nemeses (sort-by :name styles)})
                         test
                         (history/history ops)
                         opts))))))

(defn checkers
  "`styles` is the nemesis package's :perf."
  [styles]
  (update-vals {:stats      (checker/stats)
                :exceptions (checker/unhandled-exceptions)
                :perf       (perf styles)
                :clock      (checker/clock-plot)
                :timeline   (timeline/html)}
               informational))
