(ns gossip-rs.scan
  "Scans by real `gossip-scan` processes, one on each node, whose files and results are in a folder that all nodes share. On top of whatever happens
  to the nodes the scanners are stopped for longer than their leases, and killed. The truth about the files is known: `gossip-verify` made them."
  (:require [clojure.edn :as edn]
            [clojure.java.io :as io]
            [clojure.string :as str]
            [gossip-rs.certs :as certs]
            [gossip-rs.client :as gclient]
            [gossip-rs.verify :as verify]
            [jepsen.client :as client]
            [jepsen.control :as c]))

(def ^:private lease-ms 2000)
(def log "What scanners say." "gossip-scan.log")

;; On a node

(defn- folder [{:keys [shared]}] (str shared "/gossip-rs"))
(defn- results [test] (str (folder test) "/results"))
(defn- ended [test scan] (str (folder test) "/" scan ".ended"))

(defn- command
  "A command line of one of our programs, in the folder where they are."
  [test dir words]
  (str "cd " dir " && " (str/join " " (concat (certs/environment test dir) (map c/escape words)))))

(defn- asked
  [test scan]
  ["--cluster" (str/join "," (map #(gclient/endpoint test %) (:nodes test))) "--run" scan])

(defn install!
  "Brings scanners to this node, where the workload needs them. Only the first node makes files and reads reports."
  [{:keys [scans? binary nodes]} node dir]
  (when scans?
    (doseq [program (cond-> [(verify/scanner binary)] (= node (first nodes)) (conj (io/file verify/program)))]
      (c/upload (.getCanonicalPath program) (str dir "/" (.getName program)))
      (c/exec :chmod "+x" (str dir "/" (.getName program))))))

(defn end!
  "Ends this node's scanners, and removes what they left. A run that was broken off leaves its scanners to the next, whatever that one's workload."
  [{:keys [scans?] :as test}]
  (c/exec :bash :-c "pkill -KILL -f 'gossip-scan [w]ork' || true")
  (when scans? (c/exec :rm :-rf (folder test))))

(defn- shell [test node & words] (get (c/on-nodes test [node] (fn [_ _] (c/su (c/exec :bash :-c (str/join words))))) node))

(defn- share!
  "Makes sure that all nodes have one folder in common."
  [{:keys [nodes shared] :as test}]
  (let [mark (str (folder test) "/shared")]
    (shell test (first nodes) "mkdir -p " (folder test) " && touch " mark)
    (when-let [apart (seq (remove #(= "yes" (shell test % "test -e " mark " && echo yes || echo no")) nodes))]
      (throw (ex-info (str "--shared " shared ": " (str/join ", " apart) " do not see what " (first nodes) " writes there; docker/up mounts it in containers") {})))))

(defn- plant!
  "Makes files, starts a scan of them, and puts every node's scanner to it: again and again until the scan has ended, as a supervisor does."
  [{:keys [nodes dir test-seed] :as test} scan]
  (let [files (str (folder test) "/files")
        truth (shell test (first nodes) (command test dir ["./gossip-verify" "plant" files "--scan" scan "--seed" test-seed]))
        start (concat ["./gossip-scan" "start"] (asked test scan) ["--rules" (str files "/rules.toml") "--results" (results test) (str files "/" scan)])
        work  (concat ["./gossip-scan" "work"] (asked test scan) ["--threads" 1 "--lease" (quot lease-ms 1000) "--max-rate" 0.3])
        until (str "until " (command test dir work) "; do sleep 0.5; done; touch " (ended test scan))]
    (shell test (first nodes) (command test dir start))
    (c/on-nodes test (fn [_ _] (c/su (c/exec :bash :-c (str "setsid bash -c " (c/escape until) " >>" dir "/" log " 2>&1 </dev/null &")))))
    {:files (edn/read-string truth)}))

(defn- signal! [test nodes signal] (c/on-nodes test nodes (fn [_ _] (c/su (c/exec :bash :-c (str "pkill -" signal " -x gossip-scan || true"))))))

(defn- stop!
  "Stops every scanner for longer than a lease. They go on one after the other, so that the first finds all parts held by others."
  [{:keys [nodes] :as test}]
  (signal! test nodes "STOP")
  (Thread/sleep (long (* 1.5 lease-ms)))
  (doseq [node nodes] (signal! test [node] "CONT")))

(defn- outcome
  [{:keys [nodes dir] :as test} scan]
  (edn/read-string (shell test (first nodes) (command test dir (concat ["./gossip-verify" "scanned" (results test) "--scan" scan] (take 2 (asked test scan)))))))

(defn stranded
  "Pages that are stored and must not count: {scan [page]}."
  [test]
  (into {} (for [scan (:read @(:scan test)), :let [pages (:stranded (outcome test scan))], :when (seq pages)] [scan pages])))

;; One step after the other. What was done is in the test's `:scan`: {:number :step :read}.

(defn step
  "What comes next: files are made and scanned, the scanners are struck, the report is read."
  [{:keys [scan nodes]} _]
  (when-let [{:keys [number step]} (some-> scan deref)]
    (let [name (str "scan-" number)]
      (case (long step)
        0     {:f :plant, :value {:scan name}}
        (1 4) {:f :stop-scanners, :value {:scan name}}
        (2 3) {:f :kill-scanner, :value {:scan name, :node (nth nodes (mod (+ number step) (count nodes)))}}
        5     {:f :await-scan, :value {:scan name}}
        6     {:f :read-report, :value {:scan name, :final? true}}))))

(defn last-steps "Brings the scan that is under way to its end." [test context]
  (when-not (= 0 (some-> (:scan test) deref :step)) (step test context)))

(defn give-up
  "Records that the last scan did not finish in time, if that is so."
  [{:keys [scan]} _]
  (when-let [{:keys [number step]} (some-> scan deref)]
    (when (< 0 step 6)
      {:f           :read-report
       :value       {:scan (str "scan-" number), :final? true}
       :unfinished? true})))

(defn- take-step!
  "Gives what the answer adds."
  [{:keys [scan] :as test} {:keys [f] {named :scan, :keys [node]} :value}]
  (let [ended? #(= "yes" (shell test (first (:nodes test)) "test -e " (ended test named) " && echo yes || echo no"))
        next!  #(swap! scan update :step inc)]
    (case f
      ; A name whose scan could not be started is not used again.
      :plant         (try (let [truth (plant! test named)] (next!) truth)
                          (catch Exception e (swap! scan update :number inc) (throw e)))
      :stop-scanners (do (stop! test) (next!) nil)
      :kill-scanner  (do (signal! test [node] "KILL") (next!) nil)
      ; For ten seconds: a load that is over waits for its operations.
      :await-scan    (loop [looks 20]
                       (cond (ended?)      (do (next!) nil)
                             (pos? looks)  (do (Thread/sleep 500) (recur (dec looks)))))
      :read-report   (let [report (outcome test named)]
                       (swap! scan #(-> % (update :number inc) (assoc :step 0) (update :read conj named)))
                       (select-keys report [:scanned :found])))))

(defrecord Client [inner]
  client/Client
  (open! [this test node] (assoc this :inner (client/open! inner test node)))
  (setup! [_ test]
    (when (and (:scans? test) (= (:home inner) (first (:nodes test)))) (share! test))
    (client/setup! inner test))
  (invoke! [_ test op]
    (cond (:unfinished? op)
          (assoc op :type :fail, :error [:unfinished "the scanners are still working"])

          (#{:plant :stop-scanners :kill-scanner :await-scan :read-report} (:f op))
          (try (assoc op :type :ok, :value (merge (:value op) (take-step! test op)))
               (catch Exception e
                 (assoc op :type :fail, :error [:not-done (ex-message e)])))

          :else
          (client/invoke! inner test op)))
  (teardown! [_ test] (client/teardown! inner test))
  (close! [_ test] (client/close! inner test))

  client/Reusable
  (reusable? [_ test] (client/reusable? inner test)))
