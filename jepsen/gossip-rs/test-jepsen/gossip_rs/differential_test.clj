(ns gossip-rs.differential-test
  "Knossos, Elle and the S1-S4 checker must agree with the replay in `gossip-verify`
  on random edits of a recorded run. A disagreement is a violation that one side
  misses, or a false alarm of the other.

  EDIT_SEEDS sets the number of edits, and EDIT_HISTORY names another history.edn."
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.checker.elle :as elle]
   [gossip-rs.checker.guarantees :as guarantees]
   [gossip-rs.checker.knossos :as knossos]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.history :as h]
   [gossip-rs.programs :as programs]
   [gossip-rs.random-edits :as random-edits]
   [gossip-rs.recorded :as recorded]))

(defn- only-names-differ?
  [violation]
  (when-let [[_ & values] (re-find #":(?:children|residual) is (.*), but must be (.*)" violation)]
    (apply = (map #(str/replace % #":shard \"[^\"]*\"" "") values))))

(defn- first-fence-after-deletion?
  "Whether the violation is about the first response that shows a shard's fence."
  [calls violation]
  (when-let [[_ number listed] (re-find #"^S2 entry (\d+), [^:]*: (?:(\S+): )?:fence is" violation)]
    (let [entry   (parse-long number)
          index   #(:index (:log %) h/never)
          shard   (or listed (some #(when (= entry (index %)) (h/shard %)) calls))
          earlier (filter #(and (h/ok? %) (< (index %) entry)) calls)
          shown   (concat (map h/shard earlier) (map (comp :shard second) (h/records earlier)))]
      (and (some #(= :delete-run (:f %)) earlier)
           (not-any? #{shard} shown)))))

(def ^:private outside-the-guarantees
  "What only the replay checks, by its messages. None is part of S1 to S4, or of one
  shard's history. docs/internals/test-suite.md has the reasons."
  {:op-log       (partial re-find #"^S5 |rejected with op-id-conflict")
   :request-form (partial re-find #"must be (rejected with )?invalid-argument")
   :counts       (partial re-find #": :(counts|roots) is ")
   :other-shards (partial re-find #"no-shard-free|run-unfinished, but must succeed")
   :child-names  only-names-differ?
   :log-index    (partial re-find #"is in the responses to two different calls")
   :clock-rate   (partial re-find #"runs ahead of real time")})

(defn- replay
  "Returns the :exit code of `gossip-verify check`, and its :violations."
  [history]
  (fixtures/with-folder
    (fn [folder]
      (let [file (io/file folder "history.edn")
            _    (spit file (str/join "\n" (map #(pr-str (into {} %)) history)))
            {:keys [exit out err]} (shell/sh programs/verifier "check" (str file))]
        (assert (<= 0 exit 2) err)
        {:exit       exit
         :violations (for [[_ id message] (re-seq #"(?m)^  (\w+) at op \d+: (.*)$" out)]
                       (str id " " message))}))))

(defn- clojure-violations
  "Lazy, so that a later checker runs only if the earlier ones found nothing. Elle relies
  on the workload to extend each token by one new id, which an edited checkpoint does not."
  [history changes-checkpoints?]
  (let [violations (fn [{:keys [violations error unknown]}]
                     (assert (not (or error (seq unknown))) (str error unknown))
                     (map :message violations))]
    (lazy-cat (violations (guarantees/check {:drift-margin-ppm 100000} history))
              (violations (knossos/check history 60000 nil))
              (when-not changes-checkpoints?
                (violations (elle/check history nil))))))

(defn- exemption
  [calls violation]
  (if (first-fence-after-deletion? calls violation)
    :first-fence
    (some #(when ((val %) violation) (key %)) outside-the-guarantees)))

(defn compare-checkers
  "Returns the :outcome of one edit, and what the checkers have :found."
  [{:keys [calls changes-checkpoints?]}]
  (let [history                   (recorded/history calls nil)
        exemption                 (partial exemption calls)
        {:keys [exit violations]} (replay history)
        in-clojure                (first (clojure-violations history changes-checkpoints?))]
    {:found   (or in-clojure (first (remove exemption violations)) (first violations))
     :outcome (cond
                (= 2 exit)                     :undecided
                (= 0 exit)                     (if in-clojure :only-clojure :both-pass)
                in-clojure                     :both-fail
                (every? exemption violations)  (exemption (first violations))
                :else                          :only-replay)}))

(defn- base-calls
  []
  (random-edits/service-calls (if-let [file (System/getenv "EDIT_HISTORY")]
                                (h/calls (fixtures/read-history file))
                                recorded/calls)))

(deftest clojure-and-the-replay-agree-on-each-edit
  (let [calls    (vec (base-calls))
        known    (random-edits/known-values calls)
        seeds    (parse-long (or (System/getenv "EDIT_SEEDS") "150"))
        outcomes (frequencies
                   (for [seed (range seeds)
                         :let [edit                    (random-edits/draw seed calls known)
                               {:keys [outcome found]} (compare-checkers edit)]]
                     (do (is (not (#{:only-clojure :only-replay} outcome))
                             (str (:description edit) "\n" found))
                         outcome)))]
    (println "Edits:" (into (sorted-map) outcomes))
    (is (< (* 0.4 seeds) (:both-fail outcomes 0)))
    (is (< (* 0.1 seeds) (:both-pass outcomes 0)))))
