(ns gossip-rs.checker.guarantees
  "Checks S1 to S4 a second time. It was written from docs/verify/guarantees.md alone, so
  that it shares no mistakes with the replay in `gossip-verify`.

  Each guarantee has a namespace whose `check` returns one element for each check
  that it made: a violation, or nil."
  (:require
   [clojure.string :as str]
   [gossip-rs.checker.guarantees.exclusivity :as exclusivity]
   [gossip-rs.checker.guarantees.fencing :as fencing]
   [gossip-rs.checker.guarantees.split-coverage :as split-coverage]
   [gossip-rs.checker.guarantees.terminal-states :as terminal-states]
   [gossip-rs.history :as h]))

(defn- ^:excuse within-drift-margin?
  [margin-ppm history]
  (every? #(<= (abs (- (:rate-ppm % 1000000) 1000000)) margin-ppm)
          (for [{:keys [f value]} history
                :when (and (= :skew f) (map? value))
                skew  (vals value)]
            skew)))

(defn- result
  [check & arguments]
  (h/attempt #(let [checks     (apply check arguments)
                    violations (filterv some? checks)]
                {:valid?     (h/verdict violations (seq checks))
                 :checks     (count checks)
                 :violations violations})))

(defn check
  "Has a result for each of :S1 to :S4. A history that gives one of them
  nothing to check is unknown."
  [{:keys [drift-margin-ppm]} history]
  (let [calls    (h/with-first-tries (h/calls history))
        beliefs? (within-drift-margin? drift-margin-ppm history)
        results  (sorted-map :S1 (result exclusivity/check beliefs? calls)
                             :S2 (result fencing/check calls)
                             :S3 (result terminal-states/check calls)
                             :S4 (result split-coverage/check calls))
        found    (into [] (mapcat :violations) (vals results))
        error    (some :error (vals results))
        idle?    (not-every? #(pos? (:checks % 0)) (vals results))]
    (assoc results
           :valid? (h/verdict found (not (or error idle?)))
           :error error
           :too-little-evidence? idle?
           :summary (str/join ", " (for [[id {:keys [checks]}] results]
                                     (str (name id) " " checks " checks")))
           :violations found)))
