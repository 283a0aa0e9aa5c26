(ns gossip-rs.findings
  "Translates the results of the checkers that ran in Jepsen into the input of
  `gossip-verify judge`, which writes the report."
  (:require [clojure.string :as str]))

(def checkers
  "The independent checkers: their keys in the results, and their names in the
  report."
  [[:linearizable "Knossos"]
   [:elle         "Elle"]
   [:guarantees   "Clojure S1-S4"]])

(defn- guarantees-of
  "The results of S1 to S4, by id."
  [guarantees]
  (into (sorted-map) (select-keys guarantees [:S1 :S2 :S3 :S4])))

(defn- detail
  "What a checker checked, or why it could not decide."
  [checker result]
  (cond (:error result)
        (str "it failed: " (first (str/split-lines (str (:error result)))))

        (:cause result)
        (str (:cause result))

        (= :linearizable checker)
        (str (:checked result 0) " shards, at most " (:longest result 0) " operations each"
             (when-let [shards (seq (:unknown result))]
               (str "; timed out on " (str/join ", " shards)))
             (when-let [pictures (seq (keep :picture (vals (:anomalies result))))]
               (str "; see " (first pictures))))

        (= :elle checker)
        (str (:transactions result 0) " transactions"
             (when-let [types (seq (:anomaly-types result))]
               (str "; " (str/join ", " (map name types)))))

        :else
        (str/join ", " (for [[id {:keys [checks]}] (guarantees-of result)]
                         (str (name id) " " checks " checks")))))

(defn- violations
  [{:keys [guarantees linearizable elle]} heal]
  (concat
    (for [[id result] (guarantees-of guarantees)
          violation   (:violations result)]
      (assoc violation :id (name id)))
    (for [anomaly (vals (:anomalies linearizable))]
      (assoc (select-keys anomaly [:message :at]) :id "L"))
    (for [foreign (:foreign elle)]
      (assoc foreign :id "L"))
    ; Elle also lists a search timeout among its anomalies, and is then unknown.
    (when (and (false? (:valid? elle)) (seq (:anomaly-types elle)))
      [{:id      "L"
        :at      (:at elle)
        :message (str "Elle: checkpoint lists show " (str/join ", " (map name (:anomaly-types elle))))}])
    (when (= :not-serving (first (:error heal)))
      [{:id      "S6"
        :at      [(:index heal)]
        :message (second (:error heal))}])))

(defn- doubts
  "Reasons why the run cannot pass, other than a checker's own verdict."
  [{:keys [nodes]} history heal]
  (let [exceptions (frequencies (for [{:keys [exception process]} history
                                      :when (and exception (not= :nemesis process))]
                                  (str (or (-> exception :via first :type)
                                           (class exception)))))]
    (concat (:unseen nodes)
            (when (:error nodes)
              [(str "the nodes' logs were not checked: " (detail :nodes nodes))])
            (when (= :heal-failed (first (:error heal)))
              [(str "healing: " (second (:error heal)))])
            (for [[class n] exceptions]
              (str n " operations ended in " class)))))

(defn findings
  "Returns {:checkers :found :violations :doubts}. A checker without a result is
  unknown."
  [results history]
  (let [heal (last (filter #(and (= :heal (:f %)) (:error %)) history))]
    {:checkers   (vec (for [[checker title] checkers
                            :let [result (get results checker {:cause "it did not run"})]]
                        {:name   title
                         :valid? (:valid? result :unknown)
                         :detail (detail checker result)}))
     :found      (vec (violations results heal))
     :violations (vec (:wrong (:nodes results)))
     :doubts     (vec (doubts results history heal))}))

(defn steps
  "How much of a schedule a history shows: {:planned :executed :ineffective}.
  Jepsen records each step when it begins and when it completes."
  [schedule history]
  (let [planned?    (fn [[{:keys [f value]} _]]
                      (not (or (#{:heal :strand-page} f)
                               (= :damaged value))))
        completions (->> history
                         (filter #(= :nemesis (:process %)))
                         (partition 2)
                         (filter planned?)
                         (map second))]
    {:planned     (count schedule)
     :executed    (count completions)
     :ineffective (count (filter #(or (:error %) (:exception %)) completions))}))
