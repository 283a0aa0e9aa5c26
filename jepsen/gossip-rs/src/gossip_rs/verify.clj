(ns gossip-rs.verify
  "Calls `gossip-verify`, which plans the faults, replays the history and writes
  the report. It does the same for the local tier, so a seed has one meaning."
  (:require
   [clojure.edn :as edn]
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [clojure.walk :as walk]
   [gossip-rs.custom :as custom]
   [gossip-rs.error :as error]
   [gossip-rs.programs :as programs])
  (:import
   (java.io File IOException)))

(defn- run
  [& arguments]
  (try
    (apply shell/sh programs/verifier (map str arguments))
    (catch IOException _
      {:exit 127
       :out  ""
       :err  (str programs/verifier " is not there."
                  " Run `make build`, or set GOSSIP_BIN_DIR")})))

(defn- error-message
  [err]
  (if (re-find #"unexpected argument|unrecognized subcommand" err)
    (str programs/verifier " is older than this checkout. Run `make build`")
    (-> (str/trim err)
        (str/replace #"^gossip-verify: " "")
        (str/replace "--worker" "--bin")
        (str/replace #"(?s)^--nemesis .*valid: .*" #(str/join ", " (cons % (custom/names)))))))

(defn- output
  [& arguments]
  (let [{:keys [exit out err]} (apply run arguments)]
    (if (zero? exit)
      out
      (error/usage-error! (error-message err)))))

(def catalog
  "Returns the :nemeses, :faults and :workloads that `gossip-verify` knows."
  (memoize #(edn/read-string (output "catalog"))))

(defn with-contract
  "Calls `f` with a file that contains the service's protobuf descriptors."
  [f]
  (let [file (File/createTempFile "gossip-contract" ".bin")]
    (try
      (output "contract" file)
      (f file)
      (finally
        (.delete file)))))

(defn criteria
  "The workload whose pass criteria and lease duration apply. For one that exists
  only in Clojure, these are the ones that every run must meet."
  [workload]
  (if (some #(= workload (:name %)) (:workloads (catalog)))
    workload
    "shard-acquisition"))

(defn- plan-flags
  [{:keys [nodes mutant node-env node-flags], :as options}]
  (for [[flag value]
        {"--workload"         (criteria (:workload options))
         "--nemesis"          (custom/planned-as (:nemesis options))
         "--nodes"            (count nodes)
         "--node-names"       (str/join "," nodes)
         "--time-limit"       (:time-limit options)
         "--concurrency"      (:concurrency options)
         "--rate"             (:rate options)
         "--lease-ms"         (:given-lease-ms options)
         "--test-seed"        (:test-seed options)
         "--nemesis-interval" (:nemesis-interval options)
         "--overlap"          (:overlap options)
         "--long-faults"      (:long-faults options)
         "--schedule"         (:schedule-file options)
         "--faults"           (:faults options)
         "--old-bin"          (:old-bin options)
         "--tls"              (:tls options)
         "--node-env"         node-env
         "--node-flags"       node-flags
         "--custom-effects"   (custom/effects? options)
         "--mutant"           mutant
         "--worker"           (when (or mutant node-env node-flags)
                                (.getAbsolutePath (io/file (:bin options))))}
        :when value]
    (if (true? value)
      flag
      (str flag "=" value))))

(defn plan
  "Plans a run, or throws a usage error. The plan has:

    :workload :nemesis :seed :digest :lease-ms
    :planned-as        the nemesis as `gossip-verify` knows it
    :schedule          the nemesis's steps
    :beginnings        for each step that ends a fault, the step that began it
    :max-extension-s   how much longer the load may run if the nemesis is late
    :records-syncs?    whether the nodes need disks that can lose power or be slow
    :large-writes      the sizes of the requests that fill narrow links, in bytes
    :quiet-phase       its :tries and :interval-ms, or nil in a short run
    :tuning            the nodes' :snapshot-entries and :env
    :node-settings     the operator's :flags, :env and :election-timeout-ms, with
                       :notes on them. They replace the tuning
    :fault-points?     whether the schedule arms fault points
    :harness-mutant?   whether the planted bug is in the test, not the program
    :scanner-mutant?   whether it is in the scanners, not the nodes
    :must-overlap?     whether two node faults must overlap
    :drift-margin-ppm  how early a holder stops relying on its lease
    :lease-lost        the error reasons that end a lease
    :ask-elsewhere     the error reasons after which another node may accept"
  [{:keys [workload nodes], :as options}]
  ;; The planner calls the nodes n1, n2 and so on.
  (let [names (zipmap (map #(str "n" (inc %)) (range)) nodes)]
    (-> (edn/read-string (apply output "plan" (plan-flags options)))
        (assoc :workload workload)
        (update :schedule (partial walk/postwalk-replace names))
        (custom/complete-plan options (catalog)))))

(defn schedule-text
  "A schedule as it is stored and printed, with one step on each line."
  [schedule]
  (str "[" (str/join "\n " (map pr-str schedule)) "]\n"))

(defn start-monitor!
  "Starts measuring CPU starvation into a run's folder. Returns a function that
  stops it. It ignores Ctrl-C. In a session of its own, it would get more CPU time."
  [folder]
  (let [command ["sh" "-c" "trap '' INT TERM HUP; exec \"$0\" monitor \"$1\""
                 programs/verifier (str folder)]
        process (.start (ProcessBuilder. ^java.util.List command))]
    (fn []
      (.close (.getOutputStream process))
      (.waitFor process))))

(defn start-shrinker!
  "Starts a search for a smaller run. See `gossip-rs.shrink`."
  ^Process [{:keys [budget], :as options}]
  (let [command (into [programs/verifier "shrink" "--external" (str "--budget=" budget)]
                      (plan-flags options))]
    (-> (ProcessBuilder. ^java.util.List command)
        (.redirectErrorStream true)
        (.start))))

(defn check-quiet
  "Checks the samples of `gossip-rs.part.quiet`. Returns :valid? and a :summary."
  [file]
  (let [{:keys [exit out err]} (run "quiet" file)]
    {:valid?  (get {0 true, 1 false} exit :unknown)
     :summary (str/trim (str out err))}))

(defn- judge!
  "Passes each line of standard error to `log` as it arrives. Returns :exit and :report."
  [folder log]
  (let [command [programs/verifier "judge" (str folder)]
        process (.start (ProcessBuilder. ^java.util.List command))
        report  (future (slurp (.getInputStream process)))]
    (with-open [errors (io/reader (.getErrorStream process))]
      (run! log (line-seq errors)))
    {:exit (.waitFor process), :report @report}))

(defn check!
  "Checks the history in a run's folder, adds run.edn, and writes the reports.
  Returns the :report as text, and the :verdict."
  [folder log]
  (let [verdict (io/file folder "verdict.edn")]
    (io/delete-file verdict true)
    (let [last-line (atom nil)
          {:keys [exit report]} (judge! folder #(log (reset! last-line %)))
          error     (str @last-line " (exit " exit ")")]
      (if (.isFile verdict)
        {:report report, :verdict (edn/read-string (slurp verdict))}
        {:report (str report error), :verdict {:valid? :unknown, :error error}}))))
