(ns gossip-rs.checker.findings
  "Collects what the report needs from the checkers' results and the history.

  Any Jepsen checker gets a row in the report. Its result may add a :summary, and
  :violations as `gossip-rs.history/violation` makes them. An unknown result is
  unexplained, unless it has :too-little-evidence? because there was nothing to check."
  (:require
   [clojure.string :as str]
   [gossip-rs.custom :as custom]))

(def ^:private titles
  {:linearizable "Knossos"
   :elle         "Elle"
   :guarantees   "Clojure S1-S4"})

(defn title
  [k]
  (titles k (name k)))

(defn- own-fields
  "Jepsen's stock checkers have no summary. Each gives its reason in other fields."
  [result]
  (binding [*print-length* 20, *print-level* 5]
    (some-> (dissoc result :valid? :violations) not-empty pr-str)))

(defn- deciding-part
  "The key and result of the first part that gave a composed or independent checker its verdict."
  [{:keys [valid? results], :as result}]
  (let [parts        (if (map? results) results result)
        ;; A lookup would throw in a sorted map whose keys are strings.
        has-verdict? #(and (map? %) (some #{[:valid? valid?]} %))]
    (first (filter (comp has-verdict? val) parts))))

(defn- detail
  "Describes the checks of a checker, or says why it did not pass."
  [{:keys [valid? error cause summary], :as result}]
  (let [[k part] (deciding-part result)]
    (cond
      error              (str "it did not finish: " (first (str/split-lines (str error))))
      (or cause summary) (str (or cause summary))
      (true? valid?)     ""
      part               (str (if (keyword? k) (name k) k) ": " (detail part))
      :else              (str (own-fields result)))))

(defn- credited
  "A checker's violations, each with the checker's name."
  [k result]
  (for [violation (:violations result)]
    (assoc (select-keys violation [:id :message :at]) :checker (title k))))

(defn- row
  [k {:keys [valid? error violations too-little-evidence?], :as result}]
  (cond-> {:name     (title k)
           :valid?   (if (boolean? valid?) valid? :unknown)
           :detail   (if result (detail result) "it did not run")
           :violated (vec (distinct (keep :id violations)))}
    (and too-little-evidence? (= :unknown valid?) (not error))
    (assoc :too-little-evidence? true)))

(defn- unexpected-errors
  [history]
  (for [[cause n] (frequencies (for [{:keys [exception unexplained? error]} history
                                     :when (or exception unexplained?)]
                                 (if exception
                                   (or (-> exception :via first :type) (class exception))
                                   (str "an unexpected error: " (second error)))))]
    (str n " operations ended in " cause)))

(defn findings
  "`ks` are the keys of the checkers that get a row. Returns:

    :checkers    their rows
    :found       their violations, each with its :checker
    :violations  failures of nodes
    :doubts      unexplained problems, which no repeat of the run clears
    :notes       the :note of each operation and checker, such as a substitute for a fault"
  [ks {:keys [nodes], :as results} history]
  (let [heal           (last (filter #(and (= :heal (:f %)) (:error %)) history))
        [reason cause] (:error heal)]
    {:checkers   (mapv #(row % (results %)) ks)
     :found      (cond-> (into [] (mapcat #(credited % (results %))) ks)
                   (= :not-serving reason)
                   (conj {:id "S6", :message cause, :at [(:index heal)], :checker "harness"}))
     :violations (vec (:wrong nodes))
     :doubts     (cond-> (into (vec (:unseen nodes)) (unexpected-errors history))
                   (:error nodes)
                   (conj (str "the nodes' logs were not checked: " (detail nodes)))

                   (= :heal-failed reason)
                   (conj (str "healing: " cause)))
     :notes      (vec (distinct (keep :note (concat history (map results ks)))))}))

(defn scan-skipped
  "Why the run had no scan, or nil if it had one."
  [history]
  (some #(when (= :skip-scan (:f %)) (:reason (:value %))) history))

(defn- nemesis-steps
  "The nemesis's operations, as [invocation completion]."
  [history]
  (partition 2 (filter #(= :nemesis (:process %)) history)))

(defn- completed-steps
  "The completions of the schedule's steps, without the operations that the suite adds."
  [schedule history]
  (let [planned (set (map :f schedule))]
    (for [[{:keys [f value action]} completion] (nemesis-steps history)
          :when (if action
                  (= :start-custom action)
                  (and (planned f) (not= :damaged value)))]
      completion)))

(defn steps
  "How much of the schedule ran: {:planned :executed :ineffective}."
  [schedule history]
  (let [completions (completed-steps schedule history)]
    {:planned     (count schedule)
     :executed    (count completions)
     :ineffective (count (filter #(or (:error %) (:exception %)) completions))}))

(defn- custom-name
  [op]
  (:name op (:name (:value op))))

(defn- failure-message
  "Jepsen records an Error, such as a failed assertion, as a string."
  [{:keys [error], :as op}]
  (str "a step of " (custom-name op) " failed: " (if (vector? error) (second error) error)))

(defn- reason
  [{:keys [error]}]
  (when (vector? error)
    (first error)))

(defn- may-have-left-a-fault?
  [{:keys [action value], :as failed}]
  (if (= :stop-custom action)
    (not= :no-effect (reason failed))
    (or action (seq (:effects value)))))

(defn custom-doubts
  "Why the custom steps keep a run from passing. Each nemesis needs a step that
  succeeded. A failed step with effects excuses its nodes for the rest of the run."
  [schedule history]
  (let [steps      (filter (some-fn custom/step? :action) (map second (nemesis-steps history)))
        failed?    (some-fn :error :exception)
        effective? (->> (group-by (juxt custom-name :step) steps)
                        (filter #(not-any? failed? (val %)))
                        (into #{} (map (comp first key))))]
    (concat (for [name (remove effective? (custom/names-in schedule))]
              (str "no step of " name " took effect"))
            (->> (filter failed? steps)
                 (remove #(= :skipped (reason %)))
                 (filter #(or (may-have-left-a-fault? %) (not (effective? (custom-name %)))))
                 (map failure-message)
                 distinct))))

(defn executed-schedule
  "The schedule with the nodes that were really hit in place of the leader."
  [schedule history]
  (reduce (fn [schedule {:keys [step resolved]}]
            (cond-> schedule
              (and step resolved) (assoc-in [step :value] resolved)))
          (vec schedule)
          history))
