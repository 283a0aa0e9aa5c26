(ns gossip-rs.part.scan
  "Shared scans by real `gossip-scan` workers, one on each node. They are killed
  and paused with their nodes.

  :plant generates files with known secrets and starts a scan. :read-report reads
  its result, in which `gossip-verify` requires each file and each secret exactly
  once (S9). The nodes need a shared folder for the files and the results."
  (:require
   [clojure.edn :as edn]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.node :as node]
   [gossip-rs.programs :as programs]
   [gossip-rs.remote :as remote]
   [gossip-rs.shared :as shared]
   [gossip-rs.supervisor :as supervisor]
   [jepsen.control :as c]
   [jepsen.generator :as gen]))

(def ^:private lease-s 2)

(defn- cluster-flag
  [test]
  ["--cluster" (connection/endpoints test (:nodes test))])

(defn- mutant-flag
  [{:keys [mutant scanner-mutant?]}]
  (if scanner-mutant?
    ["--mutant" mutant]
    []))

(defn- on-first-node
  [test & command]
  (c/with-node test (first (:nodes test))
    (node/run-program test command)))

;; Setup

(defn- setup-node!
  [state required? test node]
  (let [scanner (programs/beside (:bin test) "gossip-scan")
        problem (if (programs/executable? scanner)
                  (shared/problem test node required?)
                  (str scanner " is not there"))]
    (cond
      (and problem required?) (throw (ex-info problem {}))
      problem                 (swap! state assoc :skipped problem)
      :else                   (node/install! scanner))
    (when (and (not problem) (= node (first (:nodes test))))
      (node/install! (programs/beside (:bin test) "gossip-verify")))
    nil))

;; Operations

(defn- plant!
  [state test {:keys [scan]}]
  (let [files (shared/path test "files")
        flags [(cluster-flag test) "--run" scan]
        truth (on-first-node test "gossip-verify" "plant" files
                             "--scan" scan "--seed" (:test-seed test))]
    (on-first-node test "gossip-scan" "start" flags
                   "--rules" (str files "/rules.toml")
                   "--results" (shared/path test "results")
                   (str files "/" scan))
    (c/with-all-nodes test
      (supervisor/start! test {:name    scan
                               :log     "gossip-scan.log"
                               :command ["gossip-scan" "work" flags
                                         "--threads" 1
                                         "--lease" lease-s
                                         "--max-rate" 0.3
                                         (mutant-flag test)]}))
    (swap! state assoc :running scan, :ended? false)
    {:files (edn/read-string truth)}))

(defn- await-scan!
  [state test {:keys [scan]}]
  (let [ended? (c/with-node test (first (:nodes test))
                 (some? (supervisor/await-exit scan)))]
    (swap! state assoc :ended? ended?)
    {:ended? ended?}))

(defn- read-report!
  [state test {:keys [scan]}]
  (let [report (edn/read-string
                 (on-first-node test "gossip-verify" "scanned"
                                (shared/path test "results")
                                "--scan" scan (cluster-flag test)))]
    (swap! state
           #(cond-> (assoc % :running nil)
              (seq (:stranded report))
              (assoc-in [:uncommitted scan] (:stranded report))))
    (select-keys report [:scanned :found])))

(defn- pause-scanners!
  "Pauses all scanners for longer than a lease. They resume one after another,
  so that some store a page after another has taken over their shard."
  [test _]
  (let [signal! #(c/with-node test %1
                   (remote/repeatable (node/succeeds? :pkill %2 :-x "gossip-scan")))]
    (run! #(signal! % :-STOP) (:nodes test))
    (Thread/sleep (long (* 1500 lease-s)))
    (run! #(signal! % :-CONT) (:nodes test))))

(defn- kill-scanner!
  [test {:keys [node]}]
  (c/with-node test node
    (node/succeeds? :pkill :-KILL :-x "gossip-scan"))
  nil)

;; Generators

(defn- finish-scan
  "Waits for the running scan, and reads its report."
  [state]
  (gen/delay 0.2
             (fn []
               (let [{:keys [running ended?]} @state]
                 (cond
                   (nil? running) nil
                   ended? {:f :read-report, :value {:scan running, :final? true}}
                   :else {:f :await-scan, :value {:scan running}})))))

(defn- scanner-faults
  [{:keys [nodes]} number scan]
  (let [pause {:f :stop-scanners, :value {:scan scan}}
        kill  (fn [offset]
                {:f         :kill-scanner
                 :optional? true
                 :value     {:scan scan
                             :node (nth nodes (mod (+ number offset) (count nodes)))}})]
    [pause (kill 0) (kill 1) pause]))

(defn- load-generator
  [opts state intensive?]
  (let [scans (for [number (range)
                    :let   [scan (str "scan-" number)]]
                [{:f :plant, :value {:scan scan}}
                 (when intensive?
                   (scanner-faults opts number scan))
                 (finish-scan state)
                 (gen/sleep (if intensive? 0.1 2))])]
    (delay
      (if-let [reason (:skipped @state)]
        {:f :skip-scan, :value {:reason reason}}
        scans))))

(defn- finish-last-scan
  [state]
  [(gen/time-limit 60 (finish-scan state))
   (gen/once (fn []
               (let [{:keys [running ended?]} @state]
                 (when (and running (not ended?))
                   {:f           :read-report
                    :value       {:scan running, :final? true}
                    :unfinished? true}))))])

(defn- additional-scan
  "One more scan on the healthy cluster, if none has left an uncommitted page.
  The nemesis can keep the scanners from working whenever their own faults hit them."
  [opts state]
  (delay
    (let [{:keys [running uncommitted]} @state
          scan                          "scan-additional"]
      (when (and (nil? running) (empty? uncommitted))
        [{:f :plant, :value {:scan scan}}
         (scanner-faults opts 0 scan)
         (finish-last-scan state)]))))

(defn- handlers
  [state]
  (let [read-report (node/handler (partial read-report! state))]
    {:skip-scan     (node/handler (constantly nil))
     :plant         (node/handler (partial plant! state))
     :await-scan    (node/handler (partial await-scan! state))
     :stop-scanners (node/handler pause-scanners!)
     :kill-scanner  (node/handler kill-scanner!)
     :read-report   (fn [test op]
                      (if (:unfinished? op)
                        (assoc op
                               :type :fail
                               :error [:unfinished "the scan is still running"])
                        (read-report test op)))}))

(defn part
  "By default, scans run in the background, and are skipped where they cannot
  run. With `:intensive? true` they are required, and the scanners get faults of
  their own, which must leave an uncommitted page behind."
  [opts & {:keys [intensive?]}]
  (let [state (atom {:skipped nil, :running nil, :ended? false, :uncommitted {}})]
    {:names           #{:scan}
     :generator       (load-generator opts state intensive?)
     :final-generator [(finish-last-scan state)
                       (when intensive?
                         (additional-scan opts state))]
     :handlers        (handlers state)
     :setup-node      (partial setup-node! state (or intensive? (:scanner-mutant? opts)))
     :teardown-node   shared/remove!
     :events          (when intensive?
                        (fn [] {:strand-page (:uncommitted @state)}))}))
