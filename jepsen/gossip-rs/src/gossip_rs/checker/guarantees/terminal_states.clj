(ns gossip-rs.checker.guarantees.terminal-states
  "S3: done, split and cancelled shards never change, and neither do ended runs."
  (:require
   [gossip-rs.history :as h]))

(def ^:private violation (partial h/violation "S3"))

(def ^:private run-ends
  {:complete-run :done, :fail-run :failed, :cancel-run :cancelled})

(def ^:private shard-ends
  {:complete :done, :skip :done, :split-replace :split})

(def ^:private terminal
  #{:done :split :cancelled :failed})

(defn- earliest
  "Keeps the first end of each subject."
  [ends]
  (into {}
        (map (juxt :subject identity))
        (reverse (sort-by (comp :to :call) ends))))

(defn- first-ends
  "The first response that showed each shard or [:run name] to have ended. The
  :status is nil for a shard of which only the run's end is known."
  [calls]
  (let [of-runs (earliest
                  (for [{:keys [f in out], :as call} (filter h/ok? calls)
                        :let  [status (case f
                                        :delete-run :deleted
                                        :read-run   (when (h/fresh-read? call)
                                                      (terminal (:status out)))
                                        (run-ends f))]
                        :when status]
                    {:subject [:run (:run in)], :status status, :call call}))]
    (earliest
      (concat (vals of-runs)
              (for [call  (filter h/ok? calls)
                    :let  [status (shard-ends (:f call))]
                    :when status]
                {:subject (h/shard call), :status status, :call call})
              (for [[call {:keys [shard status]}] (h/records calls)
                    :when (terminal status)]
                {:subject shard, :status status, :call call})
              (for [[shard run] (h/runs-by-shard calls)
                    :let        [end (of-runs [:run run])]
                    :when       end]
                {:subject shard, :call (:call end)})))))

(defn- after-end
  [{:keys [status]}]
  (str " after it had ended" (when status (str " as " (name status)))))

(defn- ^:check late-mutations
  [ends calls]
  (for [{:keys [f in since], :as call} (filter h/ok? calls)
        :let  [end (ends (cond
                           (h/shard-mutations f)
                           (h/shard call)

                           (or (run-ends f) (#{:register :set-run-limit} f))
                           [:run (:run in)]))]
        :when (and end (not= call (:call end)))]
    (when (< (:to (:call end)) since)
      (violation (str (or (h/shard call) (:run in)) ": " (name f) " succeeded"
                      (after-end end))
                 (:call end)
                 call))))

(defn- ^:check late-reads
  [ends calls]
  (for [[call {:keys [shard status]}] (h/records calls)
        :let  [end (ends shard)]
        :when (and end (< (:to (:call end)) (:from call)))]
    (when-not (= status (or (:status end) (terminal status)))
      (violation (str shard ": was read as " (name status) (after-end end))
                 (:call end)
                 call))))

(defn- ^:check repeated-ends
  [calls]
  (for [[shard ends] (h/by-shard (filter #(and (h/ok? %) (shard-ends (:f %))) calls))]
    (when (next (distinct (map h/request ends)))
      (apply violation (str shard ": ended twice") ends))))

(defn- ^:check early-deletions
  [calls]
  (let [run        (comp :run :in)
        registered (set (map run (filter #(= :register (:f %)) calls)))
        ends       (->> calls
                        (filter #(and (h/possible? %) (run-ends (:f %))))
                        (group-by run))]
    (for [call  (filter h/ok? calls)
          :when (and (= :delete-run (:f call)) (registered (run call)))]
      (when (not-any? #(< (:since %) (:to call)) (ends (run call)))
        (violation (str (run call) ": was deleted before it had ended") call)))))

(defn- ^:check unfinished-shards
  [calls]
  (for [{:keys [f in out], :as call} (filter h/fresh-read? calls)
        :when (and (= :read-run f) (terminal (:status out)))]
    (when-let [record (first (remove (comp terminal :status) (:shards out)))]
      (violation (str (:run in) ": has ended, but " (:shard record) " has not")
                 call))))

(defn- ^:check changed-responses
  "A retry gets the response of its effect. Only :believed-until is the client's own."
  [calls]
  (for [[_ tries] (group-by (juxt h/request (comp :effect :log))
                            (filter #(and (h/ok? %) (pos? (:effect (:log %) 0))) calls))
        :when     (next (distinct (map #(dissoc (:out %) :believed-until) tries)))
        :let      [{:keys [f in], :as call} (first tries)]]
    (apply violation (str (or (h/shard call) (:run in)) ": a retried " (name f)
                          " got another response")
           tries)))

(defn- ^:check refused-retries
  "The op log keeps the response that ended a shard for as long as the run exists."
  [calls]
  (for [[_ tries] (group-by (juxt :f :in)
                            (filter #(and (shard-ends (:f %)) (:op-id (:in %))) calls))
        success   (take 1 (filter h/ok? tries))
        retry     tries
        :when     (and (< (:to success) (:from retry))
                       (= :shard-terminal (first (:error retry))))]
    (violation (str (h/shard retry) ": a retried " (name (:f retry)) " was refused")
               success retry)))

(defn check
  "The checks that count are the requests to ended shards and runs: each was
  either rejected, or is a violation."
  [calls]
  (let [ends       (first-ends calls)
        rejections (filter (comp #{:shard-terminal :run-ended} first :error) calls)]
    (->> (concat (late-mutations ends calls)
                 (late-reads ends calls)
                 (repeated-ends calls)
                 (changed-responses calls)
                 (refused-retries calls)
                 (early-deletions calls)
                 (unfinished-shards calls))
         (remove nil?)
         (concat (repeat (count rejections) nil)))))
