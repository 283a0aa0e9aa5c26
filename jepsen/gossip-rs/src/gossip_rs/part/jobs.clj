(ns gossip-rs.part.jobs
  "List jobs, processed by real `gossipctl work` processes on the nodes. They are
  killed and paused with their nodes.

  Each list has an item that always fails, one that hangs, and a series of slow
  ones that idle workers must split. One worker fails on every item, and two are
  persistent (resources/gossip-job). If the nodes share a folder, every second job
  stores its results there. :read-job records each job's outcome for
  `gossip-verify` to check."
  (:require
   [clojure.string :as str]
   [gossip-rs.node :as node]
   [gossip-rs.part.command :as command]
   [gossip-rs.random :as random]
   [gossip-rs.remote :as remote]
   [gossip-rs.shared :as shared]
   [gossip-rs.supervisor :as supervisor]
   [jepsen.control :as c]
   [jepsen.control.util :as cu]
   [jepsen.generator :as gen]))

(def ^:private log "gossipctl.log")

(def ^:private final-codes
  "The exit codes that report a job's outcome: done, or only failed items left."
  [0 5])

(def ^:private script "gossip-job")

(def ^:private workers
  "Each has a name, flags, and arguments for the script. The broken worker starts
  first, so that it gets a shard."
  [["w1-broken" [] ["broken" "{}"]]
   ["w2" [] ["healthy" "{}"]]
   ["w3" ["--persistent"] ["healthy"]]
   ["w4" ["--persistent"] ["healthy"]]])

(defn- results-flag
  [test results?]
  (if results? ["--results" (shared/path test "job-results")] []))

(defn- items
  "A job's 200 items."
  [seed job]
  (let [rng        (random/rng seed job)
        first-slow (random/below rng 160)
        slow       (set (range first-slow (+ first-slow 40)))
        poison     (random/pick rng (remove slow (range 200)))
        hang       (random/pick rng (remove (conj slow poison) (range 200)))]
    (vec (for [i (range 200)]
           (cond
             (= poison i) (str "poison-" i)
             (= hang i)   (str "hang-" i)
             (slow i)     (str "slow-" i)
             :else        (str "item-" i))))))

(defn- start-job!
  [jobs test {:keys [job results?]}]
  (let [nodes (:nodes test)
        file  (node/path (str job ".txt"))
        start (fn [node name & arguments]
                (c/with-node test node
                  (supervisor/start! test
                                     {:name        name
                                      :log         log
                                      :final-codes final-codes
                                      :command     (node/gossipctl test arguments)})))]
    (c/with-node test (first nodes)
      (remote/repeatable
        (c/su (cu/write-file! (str/join "\n" (items (:test-seed test) job)) file)))
      (node/run-program test (node/gossipctl test "run" "create" job "--lines" file)))
    (doseq [[[worker flags arguments] node] (map vector workers (cycle (reverse nodes)))]
      (start node (str job "-" worker)
             "work" job "--worker" worker
             ;; The workers' commands differ, so they share a label.
             "--label" script
             "--lease" "4s" "--tries" 4 "--stall" "1500ms" "--grace" "200ms"
             flags (results-flag test results?)
             (command/words test script) arguments))
    (start (first nodes) job "wait" job)
    (swap! jobs conj {:job job, :results? results?})
    nil))

(defn- await-job!
  "Stops the workers once `gossipctl wait` has exited. If it exited too early,
  the remaining items therefore stay unprocessed."
  [jobs test {:keys [job]}]
  (when-let [code (c/with-node test (first (:nodes test))
                    (supervisor/await-exit job))]
    (c/with-all-nodes test
      (supervisor/stop! (str job "-")))
    (swap! jobs #(conj (pop %) (assoc (peek %) :exit-code code)))
    {:exit-code code}))

(defn- output
  "The lines that a job's commands have printed on all nodes."
  [test job]
  (->> (c/with-all-nodes test
         (node/repeatable-sh "grep -aw -- " (c/escape job) " " (node/path log) " || true"))
       vals
       (mapcat str/split-lines)))

(defn- stored-results
  "The lines of `run results`, and its exit code."
  [test job]
  (let [command (node/gossipctl test "run" "results" job (results-flag test true))
        lines   (c/with-node test (first (:nodes test))
                  (str/split-lines (remote/repeatable (node/run-with-exit-code test command))))]
    {:lines (pop lines), :exit-code (parse-long (peek lines))}))

(defn- failed-items
  [test job]
  (->> (node/run-program test (node/gossipctl test "--json" "run" "failed" job))
       (re-seq #"\"item\":\s*\"([^\"]*)\"")
       (mapv second)))

(defn- exit-code-after-skip
  [test job]
  (node/run-program test (node/gossipctl test "run" "skip" job))
  (remote/repeatable (node/exit-code test (node/gossipctl test "wait" job))))

(defn- read-job!
  [jobs events test {:keys [job results?]}]
  (let [code      (or (:exit-code (first (filter #(= job (:job %)) @jobs)))
                      (throw (ex-info "the job did not finish in time" {})))
        lines     (output test job)
        stored    (when results? (stored-results test job))
        processed (keep #(re-matches #"processed \S+ (\S+) (\S+)" %)
                        (:lines stored lines))
        slow      (filter #(str/starts-with? (peek %) "slow-") processed)]
    (when (next (distinct (map second slow)))
      (swap! events update :split-job conj job))
    (when (some #(str/ends-with? % (str "disk full in " job)) lines)
      (swap! events update :break-worker conj job))
    (c/with-node test (first (:nodes test))
      (cond-> {:processed (mapv peek processed)
               :failed    (failed-items test job)
               :exit-code code}
        stored
        (assoc :results-exit-code (:exit-code stored))

        (pos? code)
        (assoc :exit-code-after-skip (exit-code-after-skip test job))))))

(defn- finish-job
  [jobs]
  (gen/delay 0.2
             (fn []
               (when-let [{:keys [job exit-code]} (peek @jobs)]
                 (when-not exit-code
                   {:f :await-job, :value {:job job}})))))

(defn- read-jobs
  [seed jobs]
  (for [{:keys [job results?]} jobs
        :let                   [items (items seed job)]]
    {:f     :read-job
     :value {:job      job
             :results? results?
             :items    items
             :bad      (filterv #(re-find #"^(poison|hang)-" %) items)
             :final?   true}}))

(defn part
  [{:keys [test-seed]}]
  (let [jobs    (atom [])
        events  (atom {:split-job [], :break-worker []})
        shared? (atom true)]
    {:generator       (for [number (range)]
                        [(delay {:f     :start-job
                                 :value {:job      (str "job-" number)
                                         :results? (and @shared? (even? number))}})
                         (finish-job jobs)
                         (gen/sleep 0.2)])
     :final-generator (gen/phases (gen/time-limit 60 (finish-job jobs))
                                  (delay (read-jobs test-seed @jobs)))
     :handlers        {:start-job (node/handler (partial start-job! jobs))
                       :await-job (node/handler (partial await-job! jobs))
                       :read-job  (node/handler (partial read-job! jobs events))}
     :setup-node      (fn [test node]
                        (when (shared/problem test node false)
                          (reset! shared? false))
                        (node/install-gossipctl! test)
                        (command/install! script))
     :teardown-node   shared/remove!
     :events          (fn [] @events)}))
