(ns gossip-rs.checker.subhistory
  "Builds the derived histories that Knossos and Elle check."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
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

(defn file-name
  [title extension]
  (str (str/replace title #"[^\w~.-]" "_") "." extension))

(defn store!
  "Writes a history with one operation on each line, as other checkers read it.
  `path` is below histories/ in the run's `folder`. Without a folder, it does nothing."
  [history folder & path]
  (when folder
    (let [file (apply io/file folder "histories" path)]
      (io/make-parents file)
      (spit file (str/join (for [op history]
                             (prn-str (select-keys op [:index :process :type :f :value]))))))))
