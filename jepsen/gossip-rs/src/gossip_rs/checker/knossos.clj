(ns gossip-rs.checker.knossos
  "Each shard's history against a model of one shard, with Knossos.

  The model knows no clock: a lease may be taken over at any time, and what it may then write its fence tells. Grants whose answer was lost
  are left out, so that a fence may jump."
  (:require [clojure.java.io :as io]
            [clojure.string :as str]
            [clojure.tools.logging :refer [warn]]
            [gossip-rs.history :as h :refer [ok? open?]]
            [jepsen.checker :as checker]
            [jepsen.history :as history]
            [jepsen.store :as store]
            [knossos.linear.report :as report]
            [knossos.model :as model]
            [knossos.model.memo :as memo]
            [knossos.wgl :as wgl])
  (:import (knossos.model Model)))

(defn- forward? [from to] (or (nil? from) (and (some? to) (not (neg? (compare to from))))))

(defn- step
  "The shard after a call, or why there can be no such call. An unknown cursor is `:any`."
  [{:keys [status fence held? cursor] :as shard} f {at :cursor, to :fence, now :status, :keys [worker]}]
  (let [holds?  (and held? (= :active status) (= fence to))
        same?   (or (= :any cursor) (= cursor at))
        written (fn [more] (if holds? (merge shard more) (str (name f) " under fence " to " of a shard that is " (name status) " at " fence)))]
    (case f
      :grant          (cond (not= :active status) (str "a grant of a shard that is " (name status))
                            (not (< fence to))    (str "fence " to " after " fence)
                            (not same?)           (str "a grant shows cursor " at " in the place of " cursor)
                            :else                 (assoc shard :fence to, :held? true, :cursor at))
      :renew          (written nil)
      :checkpoint     (if (or (= :any cursor) (forward? cursor at)) (written {:cursor at}) (str "cursor " at " after " cursor))
      :release        (written {:held? false})
      :park           (written {:held? false, :status :parked})
      :complete       (written {:held? false, :status :done, :cursor (or at cursor)})
      :split-replace  (written {:held? false, :status :split})
      :split-residual (written nil)
      :unpark         (if (= :parked status) (assoc shard :status :active, :fence (or to fence)) (str "unpark of a shard that is " (name status)))
      :end            (cond-> shard (#{:active :parked} status) (assoc :status :cancelled, :held? false))
      :read           (cond (not= status now) (str "is read as " now ", and is " status)
                            (< to fence)      (str "is read at fence " to ", and is at " fence)
                            (not same?)       (str "is read with cursor " at " in the place of " cursor)
                            :else             (assoc shard :fence to, :cursor at, :held? (if (< fence to) (some? worker) held?))))))

(defrecord Shard [state]
  Model
  ; Knossos has ops of its own kind, which are no maps.
  (step [_ op]
    (let [next (step state (:f op) (:value op))]
      (if (string? next) (model/inconsistent next) (->Shard next))))

  ; The label of a state in a picture.
  Object
  (toString [_]
    (str (name (:status state)) " at fence " (:fence state))))

(def ^:private writes #{:renew :checkpoint :release :park :complete :split-replace :split-residual :unpark})

(defn- steps
  "What each shard went through: [shard call f value]."
  [calls]
  (let [ends (filter #(and (open? %) (#{:cancel-run :fail-run} (:f %))) calls)]
    (concat (for [{:keys [f in out] :as call} calls
                  :when (or (and (ok? call) (#{:acquire :claim} f)) (and (open? call) (writes f)))]
              [(h/shard-of call) call (if (writes f) f :grant) (or out in)])
            (for [[call record] (h/records calls)] [(or (:shard record) (h/shard-of call)) call :read record])
            (for [end ends, shard (distinct (for [[read {:keys [shard]}] (h/records calls), :when (= (:run (:in end)) (:run (:in read)))] shard))]
              [shard end :end nil]))))

(defn- as-history
  "One process for each call, since an open one never ends."
  [steps]
  (->> (for [[process [_ {:keys [from to type]} f value]] (map-indexed vector steps)
             op [[from {:type :invoke}] [to {:type type}]]]
         [(first op) (merge {:process process, :f f, :value (select-keys value [:fence :cursor :status :worker])} (second op))])
       (sort-by first)
       (map-indexed (fn [index [_ op]] (assoc op :index index, :time index)))
       history/history
       history/ensure-pair-index))

(defn- draw!
  "Draws a failed analysis into `directory`. Returns the picture's path within
  the run's folder, or nil if it could not be drawn."
  [directory shard history analysis]
  (let [file (io/file directory (str (str/replace shard #"[^\w~.-]" "_") ".svg"))]
    (try (io/make-parents file)
         (report/render-analysis! history (update analysis :final-paths #(take 10 %)) file)
         (str (.getName (io/file directory)) "/" (.getName file))
         (catch Throwable e
           (warn e "could not draw the anomaly of" shard)
           nil))))

(defn- check-shard
  [roots [shard steps] within-ms directory]
  (let [steps   (vec (sort-by (comp :from second) steps))
        history (as-history steps)
        start   (->Shard {:status :active, :fence 0, :held? false, :cursor (if (roots shard) nil :any)})
        ; Knossos first looks whether a model has few states. Fences only rise: ours never has.
        result  (with-redefs [memo/memo (fn [model history] {:model model, :history history})]
                  (wgl/analysis start history {:time-limit within-ms}))]
    (cond-> (select-keys result [:valid? :cause])
      (false? (:valid? result))
      (assoc :message (str shard ": no order of its calls explains the " (name (:f (:op result))))
             :at      [(h/place (second (steps (:process (:op result)))))]
             :picture (when directory
                        (draw! directory shard history result))))))

(defn check-ops
  "{:valid? :checked :longest :anomalies {shard result} :unknown [shard]}, within so many milliseconds for each shard, and six times that for all.
  Each anomaly is drawn into `directory`, if there is one."
  [ops within-ms & [directory]]
  (let [calls   (h/merged (h/calls ops))
        roots   (set (mapcat (comp #(map :shard %) :shards :in) (filter #(= :register (:f %)) calls)))
        shards  (group-by first (steps calls))
        until   (+ (System/currentTimeMillis) (* 6 within-ms))
        results (into (sorted-map)
                      (for [[shard :as steps] (dissoc shards nil)
                            :let [left (min within-ms (- until (System/currentTimeMillis)))]]
                        [shard (if (pos? left) (check-shard roots steps left directory) {:valid? :unknown})]))
        of      (fn [verdict] (filter #(= verdict (:valid? (val %))) results))]
    {:valid?    (cond (seq (of false)) false, (or (empty? results) (seq (of :unknown))) :unknown, :else true)
     :checked   (count results)
     :longest   (reduce max 0 (map count (vals shards)))
     :anomalies (into (sorted-map) (of false))
     :unknown   (vec (keys (of :unknown)))}))

(defrecord Checker [within-ms]
  checker/Checker
  (check [_ test history _]
    (check-ops history within-ms (store/path test "knossos"))))
