(ns gossip-rs.options
  "The commands, their flags and their help."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.tools.cli :as tools.cli]
   [gossip-rs.custom :as custom]
   [gossip-rs.error :refer [usage-error!]]
   [gossip-rs.programs :as programs]
   [gossip-rs.verify :as verify]
   [gossip-rs.workload :as workload]))

(def commands
  {"test"     "Run one workload under one nemesis, and check the history."
   "test-all" "Run every workload under every nemesis, or those that are named."
   "shrink"   "Find the smallest run that fails like a stored one, or like a seed."
   "batch"    "Run the commands on standard input, one on each line, in one JVM."
   "analyze"  "Check a stored run again. It needs no nodes."
   "serve"    "Show the stored runs in a browser."})

(defn test-command?
  [command]
  (str/starts-with? command "test"))

(defn- parse-nodes
  [text]
  (if (re-matches #"[1-9]" text)
    (mapv #(str "n" (inc %)) (range (parse-long text)))
    (str/split text #",\s*")))

(defn- from-1-to
  [limit]
  [#(and % (<= 1 % limit)) (str "must be a whole number from 1 to " limit)])

(def ^:private readable-file
  [#(and (.isFile (io/file %)) (.canRead (io/file %))) "is not a readable file"])

(def ^:private valid-seed
  [#(and % (<= 0 %)) "must be a whole number, 0 or more"])

(def ^:private load-flags
  [[nil "--time-limit SECONDS" "How long the load runs"
    :default 60
    :parse-fn parse-long
    :validate (from-1-to 604800)]
   [nil "--concurrency NUMBER" "The number of workers; 2n means two for each node"
    :default "10"
    :validate [#(re-matches #"[1-9]\d{0,3}n?" %)
               "must be a whole number, such as 10 or 2n"]]
   [nil "--rate HZ" "Operations a second, for all workers together"
    :default 200.0
    :parse-fn parse-double
    :validate [some? "must be a number"]]
   [nil "--lease-ms MS" "The duration of the workers' leases [the workload's]"
    :id :given-lease-ms
    :parse-fn parse-long
    :validate [some? "must be a whole number"]]
   [nil "--ops-per-shard NUMBER"
    "About how many operations a shard gets, before the next one is used [the workload's]"
    :parse-fn parse-long
    :validate (from-1-to 1000000)]
   [nil "--contended-shards NUMBER" "How many shards are in use at a time [the workload's]"
    :parse-fn parse-long
    :validate (from-1-to 1000)]
   [nil "--test-seed NUMBER" "Repeats the faults and the workers' choices [random]"
    :parse-fn parse-long
    :validate valid-seed]
   [nil "--seed NUMBER" "The same as --test-seed"
    :id :test-seed
    :parse-fn parse-long
    :validate valid-seed]
   [nil "--test-count NUMBER" "Run this many different seeds"
    :default 1
    :parse-fn parse-long
    :validate (from-1-to 100000)]
   [nil "--repeat NUMBER" "Run each seed this many times, and count the failures"
    :default 1
    :parse-fn parse-long
    :validate (from-1-to 100000)]])

(def ^:private fault-flags
  [[nil "--overlap" "Let the nemeses of a list overlap instead of alternating"]
   [nil "--nemesis-interval SECONDS"
    "The mean length of a fault and of the gap after it [1-2 leases]"
    :parse-fn parse-double
    :validate [#(and % (<= 0.1 % 604800)) "must be a number from 0.1 to 604800"]]
   [nil "--long-faults"
    "Make some faults last 45 s, until the node is declared dead"]
   [nil "--schedule FILE" "Inject the faults of this schedule.edn or executed.edn"
    :id :schedule-file]
   [nil "--faults LIST" "Only these faults of the schedule, by number from 0, or none"]
   [nil "--system-clock"
    "Skew the kernel's clock. Each node must have its own kernel"]
   [nil "--mutant NAME"
    "Plant a bug. Most need a --bin with the feature `mutants`"]])

(def ^:private node-flags
  [[nil "--nodes NODE_LIST"
    "1, 3 or 5 names; 3 means n1,n2,n3 [those of n1 to n5 that exist]"
    :parse-fn parse-nodes]
   ["-n" "--node HOSTNAME" "Add a node"
    :multi true
    :update-fn (fnil conj [])]
   [nil "--nodes-file FILENAME" "Read the nodes from a file, one on each line"
    :validate readable-file]
   [nil "--bin FILE" "The server to test; also set by BIN"
    :default (or (System/getenv "BIN") programs/worker)
    :default-desc "gossip-worker"]
   [nil "--worker FILE" "The same as --bin"
    :id :bin]
   [nil "--old-bin FILE" "The older server, with which the nemesis upgrade begins"
    :validate [programs/executable? "is not an executable file"]]
   [nil "--node-env FILE" "Use the settings in this node.env instead of the test tuning"
    :validate readable-file]
   [nil "--node-flags FLAGS" "The same with flags, as in '--election-timeout-ms 1000'"
    :multi true
    :update-fn #(str/trim (str %1 " " %2))]
   [nil "--node-log FILTER" "Make the servers log more: debug, trace, or MODULE=debug"
    :validate [#(re-matches #"(([\w:]+=)?(debug|trace),)+" (str % ","))
               "must be debug, trace, or a list of MODULE=debug and MODULE=trace"]]
   [nil "--shared FOLDER" "A folder that all nodes share, for scans, locks and pools"
    :default "/shared"]
   [nil "--tls" "Use TLS in the containers too. Other machines always use it"]
   [nil "--leave-db-running" "Leave the nodes running at the end"
    :default false]
   [nil "--username USER" "The SSH user [the one in ~/.ssh/config, or root]"]
   [nil "--password PASS" "The password for SSH and sudo"
    :default "root"]
   [nil "--ssh-private-key FILE"
    "The SSH key [the containers' key, or SSH's default]"
    :validate readable-file]
   [nil "--strict-host-key-checking" "Refuse unknown host keys, whatever ~/.ssh/config says"
    :default false]
   [nil "--logging-json" "Write Jepsen's log as JSON"
    :default false]])

(def ^:private local-flags
  "Accepted so that a line of the local tier runs here too."
  [[nil "--flood CALLERS" "Ignored: only gossip-verify has a flooding tenant"]
   [nil "--hold-level LEVEL" "Ignored: use --node-flags '--hold-level LEVEL'"]
   [nil "--store FOLDER" "Ignored: the results are in store"
    :id :local-store]])

(defn- warn-of-local-flags
  [options]
  (doseq [[id notice] {:flood       "--flood, which applies only to gossip-verify"
                       :hold-level  "--hold-level; pass it in --node-flags instead"
                       :local-store "--store, which applies only to gossip-verify"}
          :when       (id options)]
    (println "Ignoring" notice)))

(defn- command-flags
  [command]
  (case command
    "test"
    (concat [["-w" "--workload NAME" "What the workers do"
              :default "lease-exclusivity"]
             [nil "--nemesis NAME"
              "The faults, or a list: kill,partition [the workload's default]"]]
            load-flags
            fault-flags
            node-flags
            local-flags
            [[nil "--result-file FILE"
              "Also write result.json here, with the run's folder"]])

    "test-all"
    (concat [["-w" "--workload NAME" "Run only this workload; may be repeated"
              :multi true
              :update-fn (fnil conj [])]
             [nil "--nemesis NAME"
              "Use only this nemesis, or this list: kill,partition; may be repeated"
              :multi true
              :update-fn (fnil conj [])]]
            load-flags
            fault-flags
            node-flags)

    "shrink"
    (concat [[nil "--budget SECONDS" "How long the search may take"
              :default 900
              :parse-fn parse-long
              :validate (from-1-to 604800)]]
            (command-flags "analyze")
            (remove #(re-find #"^--(repeat|test-count|result-file) " (second %))
                    (command-flags "test")))

    "batch"
    []

    "analyze"
    [["-t" "--test WHICH"
      "A run's folder, or a number: 0 is the first run, -1 the last"
      :default -1
      :parse-fn #(or (parse-long %) %)]]

    "serve"
    [["-b" "--host ADDRESS" "The address to listen on"
      :default "127.0.0.1"]
     ["-p" "--port NUMBER" "The port to listen on"
      :default 8080
      :parse-fn parse-long
      :validate (from-1-to 65535)]]))

(defn- parse-arguments
  [command arguments]
  (tools.cli/parse-opts arguments
                        (concat (command-flags command)
                                [["-h" "--help" "Show this help"]])))

(defn- clear-result-file!
  "The result of an earlier run must not pass for this run's."
  [path]
  (let [file (.getAbsoluteFile (io/file path))]
    (io/make-parents file)
    (io/delete-file file true)
    (when (or (.exists file) (not (.canWrite (.getParentFile file))))
      (usage-error! "--result-file " path ": cannot be written"))))

(defn parse
  "Returns a command's options, or throws a usage error. Either way, it deletes
  the result file."
  [command arguments]
  (let [{:keys [options arguments errors]} (parse-arguments command arguments)]
    (some-> (:result-file options) clear-result-file!)
    (warn-of-local-flags options)
    (cond
      (:help options) options
      (seq errors)    (usage-error! (str/join "\n" errors))
      (seq arguments) (usage-error! (first arguments) ": unexpected argument;"
                                    " see lein run " command " --help")
      :else           options)))

;; Help

(def overview
  (str/join "\n" (concat ["Usage: lein run COMMAND [OPTIONS]" ""]
                         (for [[command description] commands]
                           (format "  %-9s %s" command description))
                         ["" "lein run COMMAND --help explains a command."])))

(defn- table
  [title rows]
  (str/join "\n" (cons title (for [[name description] rows]
                               (format "  %-24s %s" name description)))))

(defn- nemesis-rows
  []
  (try
    (for [{:keys [name short description]} (:nemeses (verify/catalog))]
      [name (str description (when short (str " (short: " short ")")))])
    (catch clojure.lang.ExceptionInfo e
      [["(not listed)" (ex-message e)]])))

(defn help
  [command]
  (->> (concat
         [(str "Usage: lein run " command " [OPTIONS]")
          (commands command)
          (:summary (parse-arguments command []))]
         (when (test-command? command)
           [(table "Workloads:" (for [name (workload/names)]
                                  [name (workload/description name)]))
            (table "Nemeses:" (concat (nemesis-rows)
                                      (for [name (custom/names)]
                                        [name (custom/description name)])))
            "A run adds /opt/gossip and an iptables chain to the nodes, and removes them again."])
         [(if (= "shrink" command)
            (str "Exit codes: 1 a failing run was found, 0 the run passed three times,"
                 " 2 neither, 254 bad arguments, 255 crash.")
            (str "Exit codes: 0 PASS, 1 FAIL, 2 UNKNOWN, 254 bad arguments, 255 crash."
                 " Of several runs, the worst counts."))])
       (str/join "\n\n")))
