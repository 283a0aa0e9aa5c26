(ns gossip-rs.plan
  "Turns the options of `test` or `test-all` into plans, one for each run. It
  checks everything that can be checked without Jepsen."
  (:require
   [clojure.string :as str]
   [gossip-rs.containers :as containers]
   [gossip-rs.custom :as custom]
   [gossip-rs.error :refer [usage-error!]]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.programs :as programs]
   [gossip-rs.random :as random]
   [gossip-rs.reproduction :as reproduction]
   [gossip-rs.verify :as verify]
   [gossip-rs.workload :as workload]))

;; Nodes

(defn- default-nodes
  "The largest cluster among those of n1 to n5 that have an address."
  []
  (let [existing (filter hosts/address ["n1" "n2" "n3" "n4" "n5"])]
    (take (first (filter #(<= % (count existing)) [5 3 1 0])) existing)))

(defn- read-nodes
  [file]
  (let [nodes (->> (str/split-lines (str/replace (slurp file) "\uFEFF" ""))
                   (map str/trim)
                   (remove str/blank?))]
    (or (seq nodes)
        (usage-error! "--nodes-file " file ": it names no node"))))

(defn- refuse-nodes!
  "Ends the command because these nodes are missing. No names stand for the default ones."
  [names & message]
  (if (and (every? #(re-matches #"n[1-5]" %) names) (containers/running?))
    (usage-error! "the containers are running, but this machine cannot reach them, as with"
                  " rootless Docker or Docker Desktop. Use bin/run instead of lein run")
    (apply usage-error! message)))

(defn- with-nodes
  "From here on, :nodes are the servers' ids. Only SSH uses the :ssh-names."
  [{:keys [nodes node nodes-file], :as options}]
  (let [names     (vec (or (seq (concat (some-> nodes-file read-nodes) nodes node))
                           (default-nodes)))
        addresses (map hosts/address names)
        ids       (hosts/ids names)]
    (when (empty? names)
      (refuse-nodes! [] "none of n1 to n5 exists. Start them with docker/up,"
                     " or name others with --nodes"))
    (when-not (apply distinct? names)
      (usage-error! "--nodes: a node is named more than once"))
    (when-let [unknown (seq (remove (zipmap names addresses) names))]
      (refuse-nodes! unknown "--nodes: no such host: " (str/join ", " unknown)
                     ". docker/up starts n1 to n5"))
    ;; A partition needs the address from which a node connects to the others.
    (when-not (apply = (map hosts/ipv6? addresses))
      (usage-error! "--nodes: the addresses must all be IPv4, or all IPv6: "
                    (str/join ", " addresses)))
    (doseq [[name id] (map vector names ids)
            :when     (not= name id)]
      (println name "has the id" id))
    (-> (dissoc options :node :nodes-file)
        (assoc :nodes ids
               :ssh-names names
               :addresses (zipmap ids addresses)))))

(defn- with-tls
  "Strangers may be able to reach any machine other than the suite's containers."
  [{:keys [ssh-names], :as options}]
  (cond-> options
    (not-every? hosts/container ssh-names) (assoc :tls true)))

(defn- await-nodes!
  "A run never continues with fewer nodes than were asked for. Only containers
  may still be starting."
  [names]
  (let [seconds (if (some hosts/container names) 60 3)]
    (when-let [missing (seq (hosts/await-ssh names seconds))]
      (refuse-nodes! missing "no SSH on " (str/join ", " missing) " within " seconds
                     " s. docker/up starts the containers, and --nodes selects fewer"))))

(defn- with-jepsen-options
  [{:keys [nodes ssh-names concurrency], :as options}]
  (let [[_ number per-node] (re-matches #"(\d+)(n)?" concurrency)]
    (assoc options
           :concurrency (cond-> (parse-long number) per-node (* (count nodes)))
           ;; A function, so that printing the options does not reveal it.
           :password (constantly (:password options))
           :hosts (zipmap nodes (map (partial hosts/login options) ssh-names))
           :leave-db-running? (:leave-db-running options)
           :logging-json? (:logging-json options))))

;; Programs

(def ^:private workload-programs
  {"job-with-failures" "gossipctl"
   "lock"              "gossipctl"
   "rebalance"         "gossipctl"
   "scan-exactly-once" "gossip-scan"})

(defn- require-programs!
  [{:keys [bin tls]} workloads]
  (when-not (programs/executable? bin)
    (usage-error! "--bin " bin ": is not an executable file. Run `make build`"))
  (println "Testing" bin)
  (when (str/includes? bin "/target/debug/")
    (println "This build is not optimized. For heavier runs than the default, use `make build`."))
  (doseq [[user name] (cond-> (select-keys workload-programs workloads)
                        tls (assoc "TLS" "gossipctl"))
          :when       (not (programs/executable? (programs/beside bin name)))]
    (usage-error! user " needs " name " beside " bin ". Run `make build`")))

;; Plans

(defn- as-list
  "`test` takes one workload and one nemesis, and `test-all` takes several."
  [names]
  (if (string? names)
    [names]
    (seq (distinct names))))

(defn- workloads
  [{:keys [workload]}]
  (when-let [unknown (first (remove (set (workload/names)) (as-list workload)))]
    (usage-error! "--workload " unknown ": no such workload. Choose from: "
                  (str/join ", " (workload/names))))
  (or (as-list workload) (workload/names)))

(defn- nemeses
  "nil stands for the workload's default."
  [command {:keys [nemesis]}]
  (or (as-list nemesis)
      (if (= "test" command)
        [nil]
        (concat (map :name (remove :needs-old-bin? (:nemeses (verify/catalog))))
                (custom/names)))))

(def ^:private max-operations
  "A run has at most 10,000 root shards. Beyond this, their histories would get too
  long to check."
  1000000)

(def ^:private heap-bytes-per-operation
  "About what the checkers need at their peak."
  5000)

(def ^:private side-load-rate
  "About how many operations a second `gossip-rs.side-load` adds."
  30)

(defn- require-checkable-length!
  [{:keys [rate time-limit]}]
  (let [needed (* (+ rate side-load-rate) time-limit heap-bytes-per-operation)
        gib    (long (Math/ceil (/ (* 1.1 needed) (bit-shift-left 1 30))))]
    (when (< max-operations (* rate time-limit))
      (usage-error! "--time-limit " time-limit ": at --rate " rate " the run would have"
                    " more than " max-operations " operations"))
    (when (< (.maxMemory (Runtime/getRuntime)) needed)
      (usage-error! "--time-limit " time-limit ": at --rate " rate " the history would be"
                    " too long to check in this JVM's heap. Shorten the run, or set"
                    " JEPSEN_HEAP=" gib "g"))))

(defn- try-plan
  [options]
  (try
    (verify/plan options)
    (catch clojure.lang.ExceptionInfo e
      e)))

(defn- plans
  "A lazy sequence. Unless the nemeses are named, it omits those that these nodes
  cannot have."
  [command {:keys [test-seed test-count], :as options}]
  (let [pairs    (for [workload (workloads options)
                       nemesis  (nemeses command options)]
                   {:workload workload, :nemesis nemesis})
        attempts (map #(try-plan (merge options %1 {:test-seed %2}))
                      (apply concat (repeat test-count pairs))
                      (random/seeds (or test-seed (rand-int Integer/MAX_VALUE))))]
    ;; Refuses a named nemesis before the first run.
    (doseq [attempt (take (count (as-list (:nemesis options))) attempts)
            :when   (not (map? attempt))]
      (throw attempt))
    (or (seq (if (= "test" command)
               (map #(if (map? %) % (throw %)) attempts)
               (filter map? attempts)))
        (throw (first attempts)))))

(defn prepare
  "Validates the options, adds the :plans, and waits for the nodes."
  [command options]
  (require-checkable-length! options)
  (let [options (with-tls (with-nodes options))
        _       (require-programs! options (workloads options))
        options (-> options
                    with-jepsen-options
                    (assoc :default-bin programs/worker
                           :command (reproduction/invocation (System/getenv))))
        plans   (plans command options)]
    (await-nodes! (:ssh-names options))
    (assoc options :plans plans)))
