(ns gossip-rs.options
  "The flags of each command, and why some are refused. All that is known before Jepsen is loaded, which takes its time. What a run's flags mean
  together `gossip-verify` says, which has the same."
  (:require [clojure.java.io :as io]
            [clojure.string :as str]
            [clojure.tools.cli :as tools]
            [gossip-rs.certs :as certs]
            [gossip-rs.containers :as containers]
            [gossip-rs.verify :as verify]
            [gossip-rs.workload :as workload]))

(defn- refuse! [& words] (throw (ex-info (str/join words) {:refused true})))

(defn- node-list
  "A number n stands for n1 to n<n>."
  [text]
  (if (re-matches #"[1-9]" text) (mapv #(str "n" (inc %)) (range (parse-long text))) (str/split text #",\s*")))

(defn- readable? [file] (let [file (io/file file)] (and (.isFile file) (.canRead file))))
(defn- program? [file] (and (readable? file) (.canExecute (io/file file))))
(defn- whole [most] [#(and % (<= 1 % most)) (str "must be a whole number from 1 to " most)])

(def ^:private help ["-h" "--help" "Explain this command, and do nothing"])

(defn- run-flags
  [all?]
  [["-w" "--workload NAME" "What the workers do" :default (when-not all? "lease-exclusivity")]
   [nil "--nemesis NAME" (str "What goes wrong, one or several by turns: kill,partition [" (if all? "every one" "the workload's own") "]")]
   [nil "--nodes NODE_LIST" "1, 3 or 5 names; 3 is n1,n2,n3 [those of n1 to n5 that exist]" :parse-fn node-list]
   [nil "--overlap" "Schedule the nemeses of a list independently, so that their faults overlap"]
   [nil "--nemesis-interval SECONDS" "The mean length of each fault and of the pause after it [one to two leases]"
    :parse-fn parse-double
    :validate [#(and % (<= 0.1 % 604800)) "must be a number from 0.1 to 604800"]]
   [nil "--long-faults" "Make some faults last 45 s, longer than log compaction and the failure detector take"]
   [nil "--planner VERSION" "The planner of combined; 1 repeats a seed from a reproduction line that names no planner [2]"
    :parse-fn parse-long
    :validate (whole 2)]
   [nil "--schedule FILE" "Inject the faults of this schedule.edn instead of planning them"
    :id :schedule-file]
   [nil "--time-limit SECONDS" "How long the load runs" :default 60 :parse-fn parse-long :validate (whole 604800)]
   [nil "--concurrency NUMBER" "Workers at the same time; 2n is two for each node" :default "10"
    :validate [(partial re-find #"^[1-9]\d{0,3}n?$") "must be a whole number, n behind it or not"]]
   [nil "--rate HZ" "Operations a second, all workers together" :default 40.0 :parse-fn parse-double :validate [some? "must be a number"]]
   [nil "--test-seed NUMBER" "Same seed, same faults and same intents [a fresh one]" :parse-fn parse-long
    :validate [#(and % (<= 0 %)) "must be a whole number, not below 0"]]
   [nil "--seed NUMBER" "The same" :id :test-seed :parse-fn parse-long :validate [#(and % (<= 0 %)) "must be a whole number, not below 0"]]
   [nil "--test-count NUMBER" "Runs in a row, each with a seed of its own" :default 1 :parse-fn parse-long :validate (whole 100000)]
   [nil "--bin FILE" "The program of the nodes; also by the environment's BIN" :default (or (System/getenv "BIN") verify/worker)
    :default-desc "target/release/gossip-worker"]
   [nil "--old-bin FILE" "The older build with which the nemesis upgrade begins" :validate [program? "is no executable file"]]
   [nil "--mutant NAME" "A bug to plant; except for a missing sync, --bin must be built with the feature `mutants`"]
   [nil "--shared FOLDER" "Where all nodes have one folder in common, for scan-exactly-once" :default "/shared"]
   [nil "--tls" "Nodes and clients speak TLS, with certificates made for this run"]
   [nil "--leave-db-running" "Leave the nodes running at the end" :default false]
   ["-n" "--node HOSTNAME" "One more node" :assoc-fn (fn [options id node] (update options id (fnil conj []) node))]
   [nil "--nodes-file FILENAME" "Nodes from a file, one a line" :validate [readable? "is no readable file"]]
   [nil "--username USER" "Who logs in" :default "root"]
   [nil "--password PASS" "For sudo" :default "root"]
   [nil "--ssh-private-key FILE" "The key to log in with [those of SSH]" :validate [readable? "is no readable file"]]
   [nil "--strict-host-key-checking" "Refuse a node whose host key SSH does not know" :default false]
   [nil "--logging-json" "Write Jepsen's log as JSON" :default false]
   help])

(defn- flags
  [command]
  (case command
    "test"     (conj (run-flags false)
                     [nil "--result-file FILE" "Also write the run's result.json here, with the name of its folder"])
    "test-all" (run-flags true)
    "analyze"  [["-t" "--test WHICH" "A folder under store, or a number: 0 is the first run there, -1 the last" :default -1 :parse-fn #(or (parse-long %) %)] help]
    "serve"    [["-b" "--host ADDRESS" "Where to listen" :default "0.0.0.0"]
                ["-p" "--port NUMBER" "The port" :default 8080 :parse-fn parse-long :validate (whole 65535)]
                help]))

(def commands
  {"test"     "Runs one workload under one nemesis, and judges what came of it. Healing flushes every iptables rule of the nodes and removes /opt/gossip there."
   "test-all" "Runs every workload under every nemesis, or those that are named."
   "analyze"  "Judges a stored run again. Needs no node."
   "serve"    "Shows the results in a browser."})

(def overview
  (str/join "\n" (concat ["Usage: lein run COMMAND [OPTIONS]" ""] (for [[command does] commands] (format "  %-9s %s" command does))
                         ["" "lein run COMMAND --help explains a command."])))

(def ^:private nemeses
  "What each does, as --help tells it."
  [["none" "nothing: the control run"]
   ["partition-random-halves" "a random majority against the rest; short: partition"]
   ["partition-random-node" "one node alone"]
   ["partition-asymmetric" "messages pass one way only, or one node sees two sides that do not see each other"]
   ["kill-random-node" "SIGKILL, later a restart on the same data; all nodes at once included; short: kill"]
   ["pause-random-node" "SIGSTOP for longer than a lease; holders of leases stall as well; short: pause"]
   ["clock-skew" "wall clocks jump, monotonic rates are off by less than the drift margin; short: clock"]
   ["clock-skew-strong" "the same with rates beyond the margin: beliefs may overlap, fences must hold"]
   ["membership" "nodes leave and come back empty; short: member"]
   ["flaky-links" "answers are lost after the commit, requests arrive twice, links are slow"]
   ["damage-disk" "a bit of a dead node's disk is flipped, or its end cut off: the node must refuse it, and is replaced; short: disk"]
   ["power-loss" "one node, a majority or all nodes lose everything that they have not synced, often while syncs are slow"]
   ["combined" "kills, pauses, partitions, membership changes, clock skew and client faults, overlapping"]
   ["upgrade" "nodes go from one build to another and back; needs --old-bin"]])

(defn- explanation
  [command summary]
  (str/join "\n" (concat [(str "Usage: lein run " command " [OPTIONS]") "" (commands command) "" summary]
                         (when (str/starts-with? command "test")
                           (concat ["" "Workloads:"] (for [{:keys [name does]} workload/catalogue] (format "  %-23s %s" name does))
                                   ["" "Nemeses:"] (for [[name does] nemeses] (format "  %-23s %s" name does))))
                         ["" "Exit codes: 0 valid, 1 a violation, 2 unknown, 254 bad arguments, 255 nothing was judged. Of many runs that of the worst."])))

;; What must be there

(def ^:private ssh-wait-s 60)

(defn- default-nodes
  "The largest cluster among those of n1 to n5 that have an address."
  []
  (let [existing (filterv containers/address ["n1" "n2" "n3" "n4" "n5"])
        size     (first (filter #(<= % (count existing)) [5 3 1 0]))]
    (subvec existing 0 size)))

(defn- with-nodes
  [{:keys [nodes node nodes-file] :as options}]
  (let [listed (when nodes-file
                 (remove str/blank? (map str/trim (str/split-lines (slurp nodes-file)))))
        nodes  (vec (or (seq (concat listed nodes node))
                        (default-nodes)))]
    (when (empty? nodes)
      (refuse! "none of n1 to n5 exists: docker/up starts them as containers, --nodes names others"))
    (when-not (apply distinct? nodes)
      (refuse! "--nodes: a node is named more than once"))
    (when-let [unknown (seq (remove containers/address nodes))]
      (refuse! "--nodes: no such host: " (str/join ", " unknown) "; docker/up starts n1 to n5 as containers"))
    (-> options
        (dissoc :node :nodes-file)
        (assoc :nodes nodes))))

(defn- await-nodes!
  "A run never continues with fewer nodes than were asked for."
  [nodes]
  (when-let [silent (seq (containers/await-ssh nodes ssh-wait-s))]
    (refuse! "no SSH on " (str/join ", " silent) " within " ssh-wait-s
             " s: docker/up starts the containers, --nodes selects fewer")))

(defn- clear-result-file!
  "The result of an earlier run must not pass for this run's."
  [file]
  (io/make-parents (.getAbsoluteFile (io/file file)))
  (io/delete-file file true)
  (when (or (.exists (io/file file))
            (not (.canWrite (.getParentFile (.getAbsoluteFile (io/file file))))))
    (refuse! "--result-file " file ": cannot be written")))

(defn- with-workers
  [{:keys [nodes concurrency] :as options}]
  (let [[_ number each] (re-matches #"(\d+)(n?)" concurrency)]
    (assoc options :concurrency (* (parse-long number) (if (= "n" each) (count nodes) 1)))))

(defn- with-program
  [{:keys [bin tls workload] :as options}]
  (when-not (program? bin) (refuse! "--bin " bin ": is no executable file: cargo build --release"))
  (when-not (verify/contract) (refuse! verify/bin-dir "/build has no gossip_descriptors.bin, from which the clients learn the API: cargo build --release"))
  ; Without a workload all of them are run.
  (when (and (or (nil? workload) (:scans? (workload/by-name workload))) (not (program? (verify/scanner bin))))
    (refuse! "--bin " bin ": scan-exactly-once needs gossip-scan in the same folder: cargo build --release"))
  (when (and tls (not (program? certs/maker))) (refuse! "--tls: " certs/maker " makes the certificates, and is not there: cargo build --release"))
  options)

(defn- plan
  "What `gossip-verify` plans for these options, or why it refuses them."
  [{:keys [concurrency rate time-limit] :as options}]
  (let [{:keys [refused workload] :as plan} (verify/plan options)]
    (cond refused plan
          (and (= 1 concurrency) (some (workload/by-name workload) [:lives? :scans?]))
          {:refused (str "--concurrency 1: " workload " needs at least 2, one of which drives the side runs or the scanners")}
          (< workload/max-roots (workload/root-count workload (* rate time-limit)))
          {:refused (str "--time-limit " time-limit ": at --rate " rate " " workload " uses up more shards than a run can have, " workload/max-roots)}
          :else plan)))

(defn plans
  "What is run: a plan for each run. Of all workloads and nemeses those that make sense on these nodes."
  [command {:keys [workload nemesis test-seed test-count] :as options}]
  (let [dice  (workload/dice test-seed)
        seeds (cons test-seed (repeatedly #(.nextInt dice Integer/MAX_VALUE)))
        all?  (= "test-all" command)
        pairs (for [workload (if (or workload (not all?)) [workload] (map :name workload/catalogue))
                    nemesis  (if (or nemesis (not all?)) [nemesis] (remove #{"upgrade"} (map first nemeses)))]
                {:workload workload, :nemesis nemesis})
        plans (map #(plan (merge options %1 {:test-seed %2})) (apply concat (repeat test-count pairs)) seeds)
        fine  (if all? (remove :refused plans) plans)]
    (when-let [why (:refused (first (if (empty? fine) plans fine)))] (refuse! why))
    fine))

(defn- planned
  "Validates the options of a run, adds its `:plans`, and waits for its nodes."
  [command options]
  (some-> (:result-file options) clear-result-file!)
  (let [options (-> options
                    (update :test-seed #(or % (rand-int Integer/MAX_VALUE)))
                    with-nodes
                    with-workers
                    with-program)
        plans   (plans command options)]
    (await-nodes! (:nodes options))
    (assoc options :plans plans)))

(defn understood
  "The options of a command, for a run with its `:plans`. Throws what must be said to the user, with `:refused` where it is a fault."
  [command arguments]
  (let [{:keys [options arguments errors summary]} (tools/parse-opts arguments (flags command))]
    (cond (:help options)                       (throw (ex-info (explanation command summary) {:help true}))
          (seq errors)                          (refuse! (str/join "\n" errors))
          (seq arguments)                       (refuse! (first arguments) ": no option; see lein run " command " --help")
          (str/starts-with? command "test")     (planned command options)
          :else                                 options)))
