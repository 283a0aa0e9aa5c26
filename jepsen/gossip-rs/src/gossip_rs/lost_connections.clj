(ns gossip-rs.lost-connections
  "Records the lost SSH connections of a run, and shows them in its report."
  (:require
   [clojure.string :as str]
   [clojure.tools.logging :refer [warn]]
   [gossip-rs.checker :as checker]
   [gossip-rs.history :as h]
   [gossip-rs.part :as part]
   [jepsen.checker :refer [check]]
   [jepsen.store :as store])
  (:import
   (java.time Instant)))

(def ^:private file-name
  "Each line has a node and the time."
  "lost-connections.txt")

(def ^:private file-lock (Object.))

(defn record!
  [test node]
  (warn "Lost the SSH connection to" node)
  (locking file-lock
    (spit (store/path! test file-name) (str node " " (Instant/now) "\n") :append true)))

(defn- summary
  "Which connections were lost, or nil if none was."
  [test]
  (let [file (store/path test file-name)]
    (when (.isFile file)
      (->> (re-seq #"(?m)^\S+" (slurp file))
           frequencies
           sort
           (map (fn [[node n]] (str node (when (< 1 n) (str " (" n " times)")))))
           (str/join ", ")
           (str "lost the SSH connection to ")))))

(defn stop-reason
  "The failure of SSH that ended a run early, or nil."
  [history]
  (some #(when (and (:abort? %) (h/ssh-failed? %))
           (second (:error %)))
        history))

(defn checker
  "`gossip-rs.checker/checker`, with another row if a connection was lost. A run that
  SSH has ended is checked like one that crashed, which need not have final reads."
  [checkers styles]
  (reify jepsen.checker/Checker
    (check [_ test history opts]
      (let [reason   (stop-reason history)
            events   (remove nil? [(summary test) (some->> reason (str "the run ended early: "))])
            row      {:valid?               (if reason :unknown true)
                      :too-little-evidence? (some? reason)
                      :summary              (str/join "; " events)
                      ;; A short report leaves out the summary of a checker that has passed.
                      :note                 (summary test)}
            checkers (cond-> checkers
                       (seq events) (assoc :ssh (part/checker (constantly row))))
            ending   (when reason
                       {:crash "SSH failed", :retryable? true})]
        (check (checker/checker checkers styles) (merge ending test) history opts)))))
