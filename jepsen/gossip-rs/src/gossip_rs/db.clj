(ns gossip-rs.db
  "Installs, starts, kills and pauses gossip-worker, together with the workers on
  the same node.

  The DB tracks each node's intended state:

    :up?       it should be running. If it is not, it has died, which fails the run
    :old?      it runs the older build
    :out?      it is no member, or its removal or replacement has begun
    :removed?  its removal is confirmed, and its data is deleted
    :joined?   it was added again, so it joins the cluster instead of founding it
    :peers     the founders in its --peers, if they are not all nodes
    :damaged?  its disk was damaged
    :died?     it has died at least once"
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.tools.logging :refer [info warn]]
   [gossip-rs.certs :as certs]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.containers :as containers]
   [gossip-rs.cpu :as cpu]
   [gossip-rs.disk :as disk]
   [gossip-rs.error :as error]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.node :as node]
   [gossip-rs.remote :as remote]
   [gossip-rs.supervisor :as supervisor]
   [jepsen.control :as c]
   [jepsen.control.util :as cu]
   [jepsen.db :as db]
   [jepsen.store :as store]
   [jepsen.util :as util]))

(def ^:private logfile
  (node/path "gossip-worker.log"))

;; State

(defn state
  [test node]
  (get @(:states (:db test)) node))

(defn set-state!
  [test node & kvs]
  (apply swap! (:states (:db test)) update node assoc kvs))

(defn nodes-where
  "The nodes whose state matches a predicate."
  [test pred]
  (filterv #(pred (state test %)) (:nodes test)))

;; The command line

(defn- binary
  [test node]
  (node/path (if (:old? (state test node))
               "old/gossip-worker"
               "gossip-worker")))

(defn- founders
  [test nodes]
  (str/join "," (for [node nodes]
                  (str node "=" (connection/endpoint test node)))))

(defn- arguments
  "Test flags are passed only if a fault, the tuning or a planted bug needs them."
  [test node]
  (let [{:keys [joined? peers data test-flags]} (state test node)
        test-flags (concat test-flags
                           (when (and (:mutant test)
                                      (not (:harness-mutant? test))
                                      (not (:scanner-mutant? test)))
                             ["--mutant" (:mutant test)]))]
    (concat ["--id" node
             "--listen" (hosts/endpoint (if (connection/ipv6? test) "::" "0.0.0.0")
                                        connection/port)
             "--advertise" (connection/endpoint test node)
             "--data" data
             "--log-format" "json"
             "--log" (str "info" (some->> (:node-log test) (str ",")))]
            (when (:tuning test)
              ["--snapshot-entries" (:snapshot-entries (:tuning test))])
            (if joined?
              ["--join" (connection/endpoints test (remove #{node} (:nodes test)))]
              ["--peers" (founders test (or peers (:nodes test)))])
            (certs/server-flags test)
            (when (or (seq test-flags) (:tuning test))
              (cons "--unsafe-testing" test-flags)))))

(defn- command
  "Both the disk and the clock may preload a library. `env` sets the variables, so
  that start-stop-daemon does not load those too."
  [test node]
  (let [{:keys [disk-env env]} (state test node)]
    (concat (when-let [variables (seq (merge-with #(str %1 ":" %2) disk-env env))]
              (cons "/usr/bin/env" (map (partial str/join "=") variables)))
            [(binary test node)]
            (arguments test node))))

;; Processes. These functions run on the current node.

(def ^:private define-alive
  "Defines `alive`, which succeeds if the server exists and is not a zombie."
  (str "alive() { for pid in $(pgrep -x gossip-worker); do "
       "grep -qs '^State:.[^ZX]' /proc/$pid/status && return; done; false; }; "))

(defn running?
  []
  (= "yes" (node/repeatable-sh define-alive "alive && echo yes || true")))

(defn pid
  "The server's process id, or nil."
  []
  (parse-long (node/repeatable-sh define-alive "alive && echo $pid || true")))

(defn stopped?
  "Whether the server is stopped by a signal."
  []
  (str/includes? (node/repeatable-sh "ps -o stat= -C gossip-worker || true") "T"))

(defn log-count
  "The number of lines in the server's log that contain this text."
  [text]
  (parse-long (node/repeatable-sh "grep -cF " (c/escape text) " " logfile " || true")))

(def ^:private deaths-lock (Object.))

(defn- append-deaths!
  [test text]
  (locking deaths-lock
    (spit (store/path! test "deaths.edn") text :append true)))

(defn record-death!
  "Fails the run because of a node's behaviour. See `gossip-rs.checker.nodes`."
  [test node last-line]
  (set-state! test node :up? false, :died? true)
  (append-deaths! test (prn-str {:node      node
                                 :time      (when util/*relative-time-origin*
                                              (util/relative-time-nanos))
                                 :last-line last-line})))

(defn check-alive!
  "Records the node's death if it should be running and is not."
  [test node]
  (when (and (:up? (state test node)) (not (running?)))
    (record-death! test node (node/repeatable-sh "tail -n 1 " logfile " || true"))))

(defn- stop-server!
  "Sends a signal, and waits up to 40 s until the server has exited."
  [test node signal script]
  (check-alive! test node)
  (set-state! test node :up? false)
  (remote/repeatable
    (c/su (c/exec :timeout 40 :bash :-c
                  (str define-alive
                       "pkill -" signal " -x gossip-worker; " script
                       "pkill -CONT -x gossip-worker; "
                       "while alive; do sleep 0.02; done")))))

(defn terminate!
  "Shuts the server down cleanly. Its workers keep running."
  [test node]
  (stop-server! test node "TERM" ""))

(defn wipe!
  [test node]
  (set-state! test node :data disk/data, :disk-env (disk/wipe! test)))

(defn start-once!
  "Starts the server, and kills it again unless it exits. Returns its exit code,
  :serves, or nil if it does neither within `seconds`."
  [test node seconds]
  (let [code-file (node/path "exit-code")
        server    (c/escape (cons (binary test node) (arguments test node)))]
    (node/sh "cd " node/dir "; rm -f " code-file "; setsid bash -c "
             (c/escape (str server "; echo $? >" code-file))
             " >/dev/null 2>&1 </dev/null &")
    (try
      (cluster/retry seconds
                     #(or (parse-long (node/repeatable-sh "cat " code-file " || true"))
                          (when (cluster/serves? test node) :serves)
                          (throw (ex-info "still starting" {:starting? true}))))
      (catch clojure.lang.ExceptionInfo e
        (when-not (:starting? (ex-data e))
          (throw e)))
      (finally
        (stop-server! test node "KILL" "")))))

(defn- install!
  [test node]
  (supervisor/install!)
  (let [version (node/install! (:bin test) "gossip-worker")]
    (when (= node (first (:nodes test)))
      (spit (store/path! test "build.txt") (str version "\n"))))
  (some-> (:old-bin test) (node/install! "old/gossip-worker"))
  (doseq [[file name] (certs/files test node)]
    (c/su (c/upload file (node/path name))))
  (disk/install! test))

(def ^:private data-archive "data.tar.gz")

(defn- archive-data!
  "The nodes are torn down before the verdict is known, so every run downloads
  their data. A node whose setup failed, or that was removed, has none."
  [test node]
  (when-let [^java.io.File data (io/file (:data (state test node)))]
    (remote/repeatable
      (node/succeeds? :tar :-czf (node/path data-archive)
                      :-C (.getParent data) (.getName data)))))

(defn discard-data!
  "Deletes the downloaded data folders."
  [test]
  (doseq [node (:nodes test)]
    (io/delete-file (store/path test node data-archive) true)))

(defn download-logs!
  "Skips a node that is not set up yet, because its logs are those of an earlier run."
  [test node]
  (when (:data (state test node))
    (doseq [[file name] (db/log-files (:db test) test node)
            :when       (node/exists? file)]
      (c/download file (store/path! test node name)))))

(defn- unless-unreachable
  "Calls `f`, and returns nil. It logs and returns a failure of SSH instead of throwing
  it, which would interrupt the work on the other nodes."
  [activity f]
  (try
    (remote/without-trace f)
    nil
    (catch clojure.lang.ExceptionInfo e
      (when-not (remote/connection-error? e)
        (throw e))
      (warn activity "failed:" (ex-message e))
      e)))

(defn collect-logs!
  "Kills the servers, so that their files no longer change, and downloads those. If another
  run has taken a node, ours can show nothing about the service, and gets no verdict."
  [{:keys [db leave-db-running?], :as test}]
  (info "Snarfing log files")
  (store/update-symlinks! test)
  (let [collect! (fn []
                   (when-not leave-db-running?
                     (db/kill! db test c/*host*))
                   (download-logs! test c/*host*))
        failures (c/with-all-nodes test
                   (unless-unreachable "saving the logs" collect!))]
    (when-let [taken (first (filter error/usage-error? (vals failures)))]
      (throw taken))))

(defn- start-cluster!
  [test]
  (let [members (nodes-where test (complement :out?))]
    (c/on-nodes test members (partial db/start! (:db test)))
    (when (= 1 (count members))
      (cluster/init! test (first members) 30))
    (cluster/await-serving! test members 30)))

(defn- require-accepted-settings!
  "A server that refuses its flags, its port or its folder says so before its log begins."
  [test node]
  (let [line (node/repeatable-sh "grep -m 1 '^gossip-worker: ' " logfile " || true")]
    (when (and (seq line) (not (running?)))
      (set-state! test node :up? false)
      (error/usage-error! node ": " line))))

(defn- found-cluster!
  [test]
  (try
    (start-cluster! test)
    (catch clojure.lang.ExceptionInfo e
      (c/on-nodes test require-accepted-settings!)
      (throw e))))

(defn- set-up!
  [hooks test node]
  ;; The file's existence shows that deaths were monitored.
  (append-deaths! test "")
  (install! test node)
  (cpu/start-recording!)
  (let [options  (mapv #(% test node) (keep :setup-node hooks))
        settings (or (:node-settings test) (:tuning test))]
    (set-state! test node
                :old? (some? (:old-bin test))
                :env (into (:env settings {}) (map :env) options)
                :test-flags (mapcat :test-flags options)))
  (wipe! test node))

(defn- tear-down!
  [{:keys [hooks], :as db} test node]
  (supervisor/stop! "")
  (cpu/stop-recording!)
  (db/kill! db test node)
  (run! #(% test node) (keep :teardown-node hooks))
  (node/repeatable-sh "rm -rf " node/dir " "
                      (when-not (containers/container node) node/cache-dir)))

;; `hooks` come from the workload and the nemesis. Each may have :setup-node and
;; :teardown-node. The first may return :env and :test-flags for the server.
(defrecord DB [hooks states]
  db/DB
  (setup! [_ test node]
    (remote/without-trace #(set-up! hooks test node)))

  ;; Also runs before the setup, to clean up after a run that was killed.
  (teardown! [this test node]
    (unless-unreachable "cleaning up" #(tear-down! this test node)))

  db/Primary
  (primaries [_ test]
    (remove nil? [(cluster/leader test)]))

  ;; Jepsen calls this once, when every node has its files.
  (setup-primary! [_ test _]
    (remote/without-trace #(found-cluster! test)))

  db/Kill
  (start! [_ test node]
    (when-not (running?)
      (check-alive! test node)
      ;; start-stop-daemon starts no second server.
      (remote/repeatable
        (c/su (apply cu/start-daemon!
                     {:logfile logfile
                      :pidfile (node/path "pid")
                      :chdir   node/dir
                      :exec    (binary test node)}
                     (command test node))))
      (set-state! test node :up? true)
      (node/repeatable-sh (supervisor/script :start))
      :started))

  (kill! [_ test node]
    (stop-server! test node "KILL" (supervisor/script :kill)))

  db/Pause
  (pause! [_ _ _]
    (node/repeatable-sh "pkill -STOP -x gossip-worker; " (supervisor/script :pause) "true"))

  (resume! [_ _ _]
    (node/repeatable-sh "pkill -CONT -x gossip-worker; " (supervisor/script :resume) "true"))

  db/LogFiles
  (log-files [_ test node]
    (archive-data! test node)
    (into {}
          (for [name ["gossip-worker.log" "gossip-scan.log" "gossipctl.log" cpu/log data-archive]]
            [(node/path name) name]))))

(defn db
  [hooks]
  (->DB hooks (atom {})))

(defn restore!
  "Replaces the cluster with a new one that starts from a backup file. `flags`
  are further arguments of `gossip-worker restore`."
  [test file flags]
  (let [data (node/path "restored")]
    (c/with-all-nodes test
      (db/kill! (:db test) test c/*host*)
      (c/su (c/upload (str file) (node/path "backup"))
            (c/exec (binary test c/*host*) :restore (node/path "backup")
                    :--data data :--id c/*host* :--peers (founders test (:nodes test))
                    flags))
      (set-state! test c/*host* :data data, :disk-env {}, :out? false
                  :joined? false, :peers nil))
    (start-cluster! test)))
