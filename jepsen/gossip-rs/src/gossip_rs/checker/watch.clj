(ns gossip-rs.checker.watch
  "Checks the events of watches. A stream must not go back in time (S8). Each event
  must count as done exactly the shards that were done at its log index (S8). A
  stream must deliver every change that its own node shows (S6)."
  (:require
   [gossip-rs.history :as h]))

(defn- ^:excuse done-bounds
  "Returns a function from a log index to the lowest and highest possible number
  of done shards. A request without a logged response may have taken effect."
  [calls run]
  (let [completions (->> (h/merge-retries calls)
                         (filter #(and (#{:complete :skip} (:f %))
                                       (= run (:run (:in %)))
                                       (h/possible? %))))
        indexes     (filter pos? (keep (comp :effect :log) completions))
        uncertain   (- (count completions) (count indexes))
        done-at     (into (sorted-map) (map vector (sort indexes) (rest (range))))]
    (fn [index]
      (let [done (or (some-> (rsubseq done-at <= index) first val) 0)]
        [done (+ done uncertain)]))))

(defn- ^:check check-watch
  [bounds {{:keys [node events expected]} :out, :as call}]
  (let [violation #(h/violation %1 (str "a watch at " node " " %2) call)]
    (concat
      (for [[a b] (partition 2 1 events)
            :when (< (:applied b) (:applied a))]
        (violation "S8" (str "went back from entry " (:applied a) " to " (:applied b))))
      (for [{:keys [applied done]} events
            :let  [[lowest highest] (bounds applied)]
            :when (not (<= lowest done highest))]
        (violation "S8" (str "shows " done " done shards instead of " lowest
                             " at entry " applied)))
      (when (< (:changed-at (last events) -1) expected)
        [(violation "S6" (str "never delivered the change in entry " expected))]))))

(defn check
  [_ history]
  (let [calls      (h/calls history)
        watches    (filter #(and (h/ok? %) (= :watch (:f %))) calls)
        bounds     (memoize (partial done-bounds calls))
        violations (->> watches
                        (map #(check-watch (bounds (:run (:in %))) %))
                        (into [] (keep first)))]
    {:valid?     (h/verdict violations (seq watches))
     :summary    (str (count watches) " watches with "
                      (count (mapcat (comp :events :out) watches)) " events")
     :violations violations
     :too-little-evidence? (not-any? #(= :watch (:f %)) calls)}))
