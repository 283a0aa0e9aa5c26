(ns gossip-rs.checker.plots
  "Jepsen's plots and statistics. They never affect the verdict, so a machine
  without gnuplot gets the same one."
  (:require
   [clojure.tools.logging :refer [warn]]
   [gossip-rs.client.api :as api]
   [jepsen.checker :as checker]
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

(defn- plotted-f
  "The legend has a row for each :f and outcome. With more than these, it would
  leave no room for the plot. Other operations are left out."
  [{:keys [process f event?]}]
  (cond
    (= :nemesis process) (when-not (or event? (= :heal f)) f)
    (api/reads f)        :read
    (api/mutations f)    :write))

(defn- perf
  [styles]
  (reify checker/Checker
    (check [_ test history opts]
      (let [ops (for [op    history
                      :let  [f (plotted-f op)]
                      :when f]
                  (assoc (select-keys op [:process :type :time]) :f f))]
        (checker/check (checker/perf {:nemeses (sort-by :name styles)})
                       test
                       (history/history ops)
                       opts)))))

(defn checkers
  "`styles` is the nemesis package's :perf."
  [styles]
  (update-vals {:stats      (checker/stats)
                :exceptions (checker/unhandled-exceptions)
                :perf       (perf styles)
                :clock      (checker/clock-plot)
                :timeline   (timeline/html)}
               informational))
