(ns gossip-rs.db
  "Nodes: the uploaded program under start-stop-daemon, and what a nemesis can do to it.

  The test's `:cluster` says how each node stands: {node {:up? :paused? :out? :removed? :joined? :damaged? :old? :environment}}. One that ought to be up and is not has ended by
  itself, which fails the run whatever its history says."
  (:require [clojure.java.io :as io]
            [clojure.string :as str]
            [clojure.tools.logging :refer [info]]
            [gossip-rs.certs :as certs]
            [gossip-rs.client :as client]
            [gossip-rs.disk :as disk :refer [data dir]]
            [gossip-rs.grpc :as grpc]
            [gossip-rs.scan :as scan]
            [jepsen.control :as c]
            [jepsen.control.util :as cu]
            [jepsen.db :as db]
            [jepsen.store :as store]
            [jepsen.util :as util]))

(def ^:private clock (str dir "/clock"))
(def ^:private logfile (str dir "/gossip-worker.log"))

(defn is? [test node state] (get-in @(:cluster test) [node state]))
(defn mark! [test node & states] (apply swap! (:cluster test) update node assoc states))
(defn which [test state] (filterv #(is? test % state) (:nodes test)))

(defn- binary [test node] (str dir (when (is? test node :old?) "/old") "/gossip-worker"))

(defn- arguments
  "A node that was removed and added again joins instead of founding."
  [test node]
  (concat ["--id" node "--listen" (str "0.0.0.0:" client/port) "--advertise" (client/endpoint test node) "--data" data "--log-format" "json"
           "--snapshot-entries" "500" "--unsafe-testing" "--clock-control" clock]
          (if (is? test node :joined?)
            ["--join" (str/join "," (map #(client/endpoint test %) (remove #{node} (:nodes test))))]
            ["--peers" (str/join "," (for [node (:nodes test)] (str node "=" (client/endpoint test node))))])
          (certs/flags test dir)
          (when (and (:mutant test) (not (:missing-sync? test)))
            ["--mutant" (:mutant test)])))

(defn set-clock!
  "Written aside first, so that the node never reads half a file."
  [{:keys [wall-ms rate-ppm]}]
  (cu/write-file! (format "wall_offset_ms=%d\nrate=%.6f\n" wall-ms (/ rate-ppm 1e6)) (str clock ".new"))
  (c/exec :mv (str clock ".new") clock))

;; Processes

(defn- bash [& words] (c/exec :bash :-c (str/join words)))

(def ^:private if-alive
  "The function `alive`: whether this node's process is there, stopped or not. A zombie is none."
  "alive() { for p in $(pgrep -x gossip-worker); do grep -qs '^State:.[^ZX]' /proc/$p/status && return 0; done; return 1; }; ")

(defn running? [] (= "yes" (bash if-alive "alive && echo yes || echo no")))

(defn stopped? "Whether it is stopped by a signal." []
  (str/includes? (bash "for p in $(pgrep -x gossip-worker); do grep '^State:' /proc/$p/status; done") "T (stopped)"))

(defonce ^:private writing (Object.))

(defn note-death!
  "Notes in the run's folder that a node ended by itself. The file exists once monitoring has started."
  [test death]
  (when death
    (reset! (:node-died? test) true))
  (locking writing (spit (store/path! test "deaths.edn") (if death (prn-str death) "") :append true)))

(defn look-for-death!
  "Notes it if this node should be running and is not."
  [test node]
  (when (and (is? test node :up?) (not (running?)))
    (note-death! test {:node node, :time (when util/*relative-time-origin* (util/relative-time-nanos))
                       :last-line (bash "tail -n 1 " logfile " 2>/dev/null || true")})
    (mark! test node :up? false)))

(defn end!
  "Ends this node's process by a signal, and waits until it is gone, for 40 s at most: then its disk hangs."
  [test node signal]
  (c/su (look-for-death! test node)
        (mark! test node :up? false, :paused? false)
        (c/exec :timeout 40 :bash :-c (str if-alive "pkill -" signal " -x gossip-worker; pkill -CONT -x gossip-worker; while alive; do sleep 0.02; done"))))

;; Whether they serve

(defn- status [test channels node]
  (try (client/call-node test channels node "ClusterService/Status" {} 1000) (catch clojure.lang.ExceptionInfo _ nil)))

(defn with-channels
  "What f gives for channels to all nodes, which are closed then."
  [test f]
  (let [channels (client/open-nodes test)] (try (f channels) (finally (client/close-nodes! channels)))))

(defn await-serving!
  "Waits until these nodes serve, and says now and then for whom."
  [test nodes within-s]
  (with-channels test
    (fn [channels]
      (loop [begun (System/currentTimeMillis), told 0]
        (when-let [silent (seq (remove #(:ready (status test channels %)) nodes))]
          (let [waited (quot (- (System/currentTimeMillis) begun) 1000)
                tell?  (< (+ 9 told) waited)]
            (when (< within-s waited)
              (throw (ex-info (str (str/join ", " silent) " did not serve within " within-s " s") {})))
            (when tell? (info "waiting for" (str/join ", " silent) "for" (- within-s waited) "s more"))
            (run! #(grpc/reconnect-soon! (channels %)) silent)
            (Thread/sleep 100)
            (recur begun (if tell? waited told))))))))

(defn leader
  "The node that leads, as the nodes themselves see it."
  [test]
  (with-channels test
    (fn [channels]
      (->> (:nodes test) (mapv #(future (status test channels %))) (keep deref)
           (filter #(and (:ready %) (= (:leader %) (:node %)))) (sort-by :term) last :node))))

;; Faults

(defn wipe! [test node] (mark! test node :environment (disk/wipe! test)))
(defn flush-filters! [] (c/exec :iptables :-F :-w))
(defn clock-readings "How often the log says that the node read its clock control." []
  (parse-long (bash "cat " logfile " 2>/dev/null | grep -c '\"clock control\"' || true")))

(defn restart-damaged!
  "Starts this node on its damaged disk, and kills it again unless it exits.
  Returns its exit code, :serves, or nil if it did neither within 10 s."
  [test node]
  (let [code-file (str dir "/exit-code")
        command   (str/join " " (map c/escape (cons (binary test node) (arguments test node))))
        deadline  (+ (System/currentTimeMillis) 10000)]
    (c/exec :rm :-f code-file)
    (bash "setsid bash -c " (c/escape (str command "; echo $? >" code-file)) " >/dev/null 2>&1 </dev/null &")
    (try (loop []
           (or (parse-long (bash "cat " code-file " 2>/dev/null || true"))
               (cond (:ready (with-channels test #(status test % node))) :serves
                     (< (System/currentTimeMillis) deadline)             (do (Thread/sleep 100) (recur)))))
         (finally
           (end! test node "KILL")))))

(defrecord DB []
  db/DB
  (setup! [this test node]
    (note-death! test nil)
    (mark! test node :old? (some? (:old-binary test)))
    (c/su (c/exec :mkdir :-p (str dir "/old"))
          (doseq [[file there] [[(:binary test) dir] [(:old-binary test) (str dir "/old")]], :when file]
            (c/upload (.getCanonicalPath (io/file file)) (str there "/gossip-worker"))
            (c/exec :chmod "+x" (str there "/gossip-worker")))
          (doseq [[file name] (certs/files test node)] (c/upload file (str dir "/" name)))
          (scan/install! test node dir)
          (disk/install! test)
          (wipe! test node)
          (set-clock! {:wall-ms 0, :rate-ppm 1000000}))
    (db/start! this test node)
    (await-serving! test [node] 30))

  ; Runs before the setup as well: a run that was broken off leaves its packet filters.
  (teardown! [this test node]
    (c/su (flush-filters!))
    (db/kill! this test node)
    (c/su (scan/end! test) (c/exec :rm :-rf dir)))

  db/Kill
  (start! [_ test node]
    (c/su (when-not (running?)
            (look-for-death! test node)
            (apply cu/start-daemon! {:logfile logfile, :pidfile (str dir "/pid"), :chdir dir, :env (is? test node :environment)}
                   (binary test node) (arguments test node))
            (mark! test node :up? true))))
  (kill! [_ test node] (end! test node "KILL"))

  db/Pause
  (pause! [_ test node]
    (mark! test node :paused? true)
    (c/su (c/exec :pkill :-STOP :-x "gossip-worker")))
  (resume! [_ test node]
    (c/su (bash "pkill -CONT -x gossip-worker || true"))
    (mark! test node :paused? false))

  db/LogFiles
  (log-files [_ test _] (cond-> {logfile "gossip-worker.log"} (:scans? test) (assoc (str dir "/" scan/log) scan/log))))
