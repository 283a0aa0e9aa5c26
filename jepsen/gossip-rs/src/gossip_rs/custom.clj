(ns gossip-rs.custom
  "Finds and plans the nemeses that are written in Clojure alone. Each is a
  namespace `gossip-rs.nemesis.custom.NAME`, whose function `package` takes the
  run's settings. For a fault that is started and stopped, it returns:

    :nemesis  a Jepsen nemesis that responds to :start and :stop
    :effects  those of one built-in fault, such as #{:cuts-links}

  For an action that ends by itself, it returns:

    :invoke   (fn [test step]) performs a step, which has :nodes and a :round. It
              must undo its fault before it returns, or throw an ex-info
    :effects  what the checkers must excuse on those nodes during the step: a set
              of :restarts-node and :interrupts-node, which may be empty. Each must be observed
    :nodes    optional: (fn [round]) returns a step's nodes. [:leader \"n1\"] stands
              for the leader. By default, the steps visit the nodes in turn

  The planner knows them all as `custom`, and chooses only the times of the steps.
  Steps with effects overlap other faults, but wait while a node is killed or paused."
  (:require
   [clojure.string :as str]
   [gossip-rs.error :refer [usage-error! usage-error?]]
   [gossip-rs.extension :as extension]
   [gossip-rs.random :as random]))

(def ^:private parent "gossip-rs.nemesis.custom")

(defn names
  []
  (extension/names parent))

(defn description
  [name]
  (extension/description parent name))

(defn- call
  "Calls a function of a nemesis before the run. Its exceptions are usage errors."
  [name label f argument]
  (try
    (f argument)
    (catch Exception e
      (if (usage-error? e)
        (throw e)
        (usage-error! "--nemesis " name ": " label " failed: " e)))))

(defn package
  [opts name]
  (let [package (extension/load-function parent name "package" "--nemesis")]
    (call name "(package opts)" package opts)))

(defn- split-list
  [nemesis]
  (some-> nemesis (str/split #"," -1)))

(defn planned-as
  "The value of --nemesis for `gossip-verify`."
  [nemesis]
  (some->> (split-list nemesis)
           (replace (zipmap (names) (repeat "custom")))
           (str/join ",")))

(defn- named-by
  [opts]
  (filter (set (names)) (split-list (:nemesis opts))))

(defn effects?
  "Whether a nemesis that `opts` names declares an effect."
  [opts]
  (boolean (some #(not= #{} (:effects (package opts %))) (named-by opts))))

(defn step?
  [step]
  (= :custom (:f step)))

(defn lasting?
  "Whether a step is the fault of a :nemesis, and not a call of :invoke."
  [step]
  (and (step? step)
       (not-every? #{:restarts-node :interrupts-node} (:effects (:value step)))))

(defn names-in
  "The nemeses that have a step among these."
  [steps]
  (distinct (map (comp :name :value) (filter step? steps))))

(defn- step-nodes
  [nodes name package round]
  (let [choose  (:nodes package #(vector (nth nodes (mod % (count nodes)))))
        targets (call name "(:nodes round)" (comp vec choose) round)
        known?  (set (mapcat (fn [node] [node [:leader node] [:follower node]]) nodes))]
    (when-not (and (seq targets) (every? known? targets))
      (usage-error! "--nemesis " name ": :nodes must return some of " (pr-str nodes)
                    ", not " (pr-str targets)))
    targets))

(defn- assign
  "Gives a planned step to one of the nemeses, which take turns. The step of a
  :nemesis has all nodes, in an order that the seed selects."
  [{:keys [nodes], :as opts} seed chosen {:keys [round ms]}]
  (let [name    (nth chosen (mod round (count chosen)))
        round   (quot round (count chosen))
        package (package opts name)]
    {:name    name
     :round   round
     :ms      ms
     :nodes   (if (:nemesis package)
                (random/shuffled (random/rng seed name round) nodes)
                (step-nodes nodes name package round))
     :effects (vec (sort (:effects package)))}))

(defn- require-valid!
  [opts {:keys [faults declarable-effects]} name]
  (let [{:keys [nemesis invoke effects], :as package} (package opts name)
        known   (if nemesis #{:nemesis :effects} #{:invoke :effects :nodes})
        lasting (distinct (remove #(some declarable-effects %) (map :effects faults)))
        refuse! (partial usage-error! "--nemesis " name ": its package ")]
    (when-let [unknown (first (remove known (when (map? package) (keys package))))]
      (refuse! "has the unknown key " unknown ". It may have " (str/join " " (sort known))))
    (cond
      nemesis
      (when (not-any? #{effects} lasting)
        (refuse! "needs one of these as :effects: " (str/join " " lasting)))

      (not (and (ifn? invoke) (set? effects) (every? declarable-effects effects)))
      (refuse! "needs a :nemesis, or :invoke with a subset of " declarable-effects
               " as :effects"))))

(defn- needs-test-disks?
  [step]
  (and (step? step) (some #{:slows-syncs :loses-data} (:effects (:value step)))))

(defn- require-steps!
  "A run must not be named after a nemesis that it never uses."
  [{:keys [faults time-limit]} chosen schedule]
  (when-let [missing (first (remove (set (names-in schedule)) chosen))]
    (when-not faults
      (usage-error! "--time-limit " time-limit ": the schedule has no step of " missing))))

(defn complete-plan
  "Assigns a plan's custom steps to the nemeses that `opts` names. The steps of a
  stored schedule have their names already."
  [plan opts catalog]
  (let [planned (split-list (:nemesis plan))
        chosen  (->> (named-by opts)
                     (concat (remove nil? (names-in (:schedule plan))))
                     distinct
                     sort)]
    (when (and (some #{"custom"} planned) (empty? chosen))
      (usage-error! "--nemesis custom: name one of " (str/join ", " (names))))
    (run! (partial require-valid! opts catalog) chosen)
    (let [schedule (mapv (fn [step]
                           (cond-> step
                             (and (step? step) (nil? (:name (:value step))))
                             (update :value (partial assign opts (:seed plan) chosen))))
                         (:schedule plan))]
      (require-steps! opts chosen schedule)
      (assoc plan
             :schedule schedule
             :records-syncs? (boolean (or (:records-syncs? plan) (some needs-test-disks? schedule)))
             :planned-as (:nemesis plan)
             :nemesis (str/join "," (concat (remove #{"custom"} planned) chosen))))))
