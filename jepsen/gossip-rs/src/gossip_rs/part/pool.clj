(ns gossip-rs.part.pool
  "Real `gossipctl work` processes on the nodes share a pool, while workers and
  items come and go. Workers are also killed and paused with their nodes.

  The commands (resources/gossip-owner) and the workers append to one journal in
  the shared folder, which `gossip-verify` checks. After the faults the pool must
  converge and then stay unchanged, both as it is and after a worker has left."
  (:require
   [clojure.string :as str]
   [gossip-rs.node :as node]
   [gossip-rs.part.command :as command]
   [gossip-rs.random :as random]
   [gossip-rs.remote :as remote]
   [gossip-rs.shared :as shared]
   [gossip-rs.supervisor :as supervisor]
   [jepsen.control :as c]
   [jepsen.generator :as gen]))

(def ^:private script "gossip-owner")

(def ^:private pool "feeds")

(def ^:private items
  (mapv #(str "feed-" %) (range 10)))

(def ^:private final-items
  "Two to four workers cannot have equal shares of them."
  (subvec items 0 7))

(def ^:private convergence-ms 60000)

(defn- journal
  [test]
  (shared/path test "journal.txt"))

(defn- on-first-node
  [test & fragments]
  (c/with-node test (first (:nodes test))
    (apply node/sh "cd " node/dir "; journal=" (c/escape (journal test)) "; " fragments)))

(defn- setup-node!
  [test node]
  (shared/require! test node)
  (node/install-gossipctl! test)
  (command/install! script))

;; Operations. `workers` maps the names of the running workers to their nodes.

(defn- create-pool!
  [test _]
  (on-first-node test "printf '%s\\n' " (c/escape items) " | "
                 (node/command-line test (node/gossipctl test "run" "create" pool
                                                         "--pool" "--lines" "-")))
  nil)

(defn- change-pool!
  [test {{:keys [command item]} :value, :as op}]
  (let [change (node/gossipctl test "--timeout" "2s" "run" command pool item)
        output (on-first-node test
                              (when (= "remove" command)
                                (str "echo remove " item " >>\"$journal\"; "))
                              (node/command-line test change) " 2>&1 && echo changed; true")]
    (condp re-find output
      #"changed$"                     (assoc op :type :ok)
      #"SHARD_EXISTS|SHARD_NOT_FOUND" (assoc op :type :fail, :error [:unchanged output])
      (assoc op :type :info, :error [:no-outcome output]))))

(defn- start-worker!
  [workers test {:keys [worker node]}]
  (c/with-node test node
    (supervisor/start! test {:name        worker
                             :log         (c/escape (journal test))
                             :final-codes []
                             :command     (node/gossipctl
                                            test "work" pool "--worker" worker
                                            "--lease" "2s" "--grace" "2s"
                                            (command/words test script) (journal test) "{}")}))
  (swap! workers assoc worker node)
  nil)

(defn- stop-worker!
  [workers test {:keys [worker signal]}]
  (c/with-node test (@workers worker)
    (supervisor/stop! (str worker " ") signal))
  (swap! workers dissoc worker)
  nil)

(defn- new-lines
  "The text that is appended to the journal in the next `seconds`."
  [test seconds]
  (remote/repeatable
    (on-first-node test "size=$(stat -c %s \"$journal\"); sleep " (str seconds) "; "
                   "tail -c +$((size + 1)) \"$journal\"")))

(defn- observe
  "The [item worker] of each running command. Each logs a line every 0.2 s."
  [test]
  (->> (new-lines test 0.6)
       (re-seq #"(?m)^work (\S+) (\S+) ")
       (map #(subvec % 1))
       distinct
       vec))

(defn- balanced?
  [{:keys [items workers]} owners]
  (let [shares (merge (zipmap workers (repeat 0)) (frequencies (map second owners)))]
    (and (= items (sort (map first owners)))
         (= (count workers) (count shares))
         (<= (- (apply max (vals shares)) (apply min (vals shares))) 1))))

(defn- count-starts
  "How many commands start in the next 10 s."
  [test]
  (count (re-seq #"(?m)^start " (new-lines test 10))))

(defn- read-owners
  [test expected]
  (on-first-node test "echo faults-ended >>\"$journal\"")
  (let [deadline (+ (System/currentTimeMillis) convergence-ms)]
    (loop []
      (let [owners (observe test)
            starts (when (balanced? expected owners) (count-starts test))]
        (if (or (= 0 starts) (< deadline (System/currentTimeMillis)))
          {:owners owners, :starts (or starts 0)}
          (recur))))))

(defn- read-journal
  [test _]
  {:lines (str/split-lines (remote/repeatable (on-first-node test "cat \"$journal\"")))})

;; Generators

(defn- change-op
  [command item]
  {:f :change-pool, :value {:command command, :item item}})

(defn- start-op
  [nodes number]
  {:f     :start-worker
   :value {:worker (str "w" number), :node (nth nodes (mod number (count nodes)))}})

(defn- stop-op
  [worker signal]
  {:f :stop-worker, :value {:worker worker, :signal signal}})

(defn- item-changes
  "Often adds an item again while its last owner is still stopping."
  [rng]
  (let [item (random/pick rng items)]
    (for [command (random/weighted rng [[1 ["add"]] [2 ["remove" "add"]] [1 ["remove"]]])]
      (assoc (change-op command item) :optional? true))))

(defn- worker-change
  "Keeps two to four workers."
  [rng nodes number workers]
  (let [start (start-op nodes number)
        stop  (stop-op (random/pick rng workers) (random/pick rng ["TERM" "TERM" "KILL"]))]
    (case (count workers)
      2 start
      3 (random/pick rng [start stop])
      stop)))

(defn- load-generator
  [{:keys [nodes test-seed]} workers]
  (for [number (iterate inc 3)]
    [(gen/sleep 1)
     (item-changes (random/rng test-seed :items number))
     (gen/sleep 1)
     (delay (worker-change (random/rng test-seed :workers number)
                           nodes number (keys @workers)))]))

(defn- final-generator
  [workers]
  (let [read-op #(delay {:f     :read-owners
                         :value {:items final-items, :workers (vec (keys @workers))}})]
    (apply gen/phases
           (concat (for [item items]
                     (change-op (if (some #{item} final-items) "add" "remove") item))
                   [(read-op)
                    (delay (stop-op (first (keys @workers)) "TERM"))
                    (read-op)
                    {:f :read-journal, :value {:final? true}}
                    ;; The gossip views converge only after the last write.
                    (delay (map #(stop-op % "KILL") (keys @workers)))]))))

(defn part
  [{:keys [nodes], :as opts}]
  (let [workers (atom (sorted-map))]
    {:init-generator  [{:f :create-pool, :value {}} (map #(start-op nodes %) (range 3))]
     :generator       (load-generator opts workers)
     :final-generator (final-generator workers)
     :handlers        {:create-pool  (node/handler create-pool!)
                       :change-pool  change-pool!
                       :start-worker (node/handler (partial start-worker! workers))
                       :stop-worker  (node/handler (partial stop-worker! workers))
                       :read-owners  (node/handler read-owners)
                       :read-journal (node/handler read-journal)}
     :setup-node      setup-node!
     :teardown-node   shared/remove!}))
