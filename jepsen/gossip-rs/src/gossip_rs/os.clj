(ns gossip-rs.os
  "Reserves the nodes for one run at a time. It checks that they are usable, and
  installs nothing on them."
  (:require
   [clojure.string :as str]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.error :as error]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.node :as node]
   [gossip-rs.part.quiet :as quiet]
   [gossip-rs.remote :as remote]
   [gossip-rs.supervisor :as supervisor]
   [jepsen.control :as c]
   [jepsen.db :as db]
   [jepsen.os :as os])
  (:import
   (java.net ConnectException)))

(defn- refuse!
  "Ends the run if there is a `problem`."
  [node problem & advice]
  (when-not (str/blank? problem)
    (apply error/usage-error! node ": " (str/replace problem #"\s+" " ") advice)))

(defn- missing-tools-script
  [tools]
  (str "for tool in " (str/join " " tools) "; do hash $tool || echo $tool; done"))

;; The reservation

(defn- lock-script
  "Locks the parent of `node/dir`, which exists before a run and is never removed.
  A background process holds the lock until this SSH connection closes, so even a
  run that is killed releases it.

  The node may not have noticed yet that our last connection is lost. So the script
  first ends the last holder, which has `owner` in its command line."
  [owner]
  (str "pkill -f '^tail .* " owner "$'; "
       "exec 9<\"$(dirname " node/dir ")\" || exit; "
       "flock -w 3 9 || { echo busy; exit; }; "
       ;; The session leader's parent is the SSH server's process for this connection.
       "server=$(ps -o ppid= -p $(ps -o sid= -p $$)); "
       "setsid tail -s 0.2 --pid $server -f /dev/null " owner " >/dev/null 2>&1 </dev/null &"))

(defn- require-own-address!
  [opts node]
  (let [address (connection/address opts node)]
    (when-let [other (some #(when (= address (connection/address opts %)) %)
                           (remove #{node} (:nodes opts)))]
      (refuse! node (str other " has the same address, " address) ". Name each machine once"))))

(defn- reserve!
  [opts run-id node run]
  (require-own-address! opts node)
  (refuse! node (:out (run (missing-tools-script ["flock" "pkill" "ps" "setsid"])))
           " must be installed")
  (let [{:keys [exit out err]} (run (lock-script (str run-id "-" node ".owner")))]
    (when (= "busy" (str/trim out))
      (error/usage-error! "another run is using " node ". Wait for it to end, or stop it"))
    (when-not (zero? exit)
      (refuse! node (str "it cannot be reserved: " err)))))

(defn reservation
  "The :on-login of `gossip-rs.remote`. It reserves a node, also after a lost connection."
  [opts]
  (partial reserve! opts (random-uuid)))

;; Checks

(defn- require-root-and-tools!
  [test node]
  (let [{:keys [exit err]} (c/su (c/ssh* (c/wrap-sudo {:cmd "true"})))
        iptables           (connection/iptables test)]
    (when-not (= 0 exit)
      (refuse! node (str "sudo failed: " (last (str/split-lines err)))
               ". Check --username and --password"))
    (refuse! node
             (node/sh (missing-tools-script [iptables "ss" "start-stop-daemon" "tar" "timeout"]))
             " must be installed")
    (node/sh iptables " -w -S INPUT")))

(defn- require-no-other-installation!
  [node]
  (refuse! node
           (node/sh "pgrep -ax gossip-worker | grep -v -e ' " node/dir "/' -e defunct"
                    " | cut -d' ' -f2; "
                    "[ -e " (node/path supervisor/program) " ] || "
                    "find " node/dir " -mindepth 1 -print -quit || true")
           " does not belong to a test run, which would stop or delete it"))

(def ^:private connect-timeout-s 5)

(defn- blocked?
  "Nothing listens yet, so an open port refuses the connection."
  [address]
  (when-let [error (hosts/connect-error address connection/port (* 1000 connect-timeout-s))]
    (not (instance? ConnectException error))))

(defn- require-ports!
  [test node]
  (let [peers (map (partial connection/address test) (remove #{node} (:nodes test)))]
    (refuse! node
             (node/sh "for port in " connection/port " "
                      (when (:quiet-phase test) quiet/metrics-port) "; do "
                      "[ -z \"$(ss -Hltn sport = $port)\" ] || echo port $port; done")
             " is in use")
    (when (blocked? (connection/address test node))
      (refuse! node "the control machine cannot reach port " connection/port))
    (refuse! node
             (node/sh "for peer in " (str/join " " peers) "; do { "
                      "LC_ALL=C timeout " connect-timeout-s " bash -c "
                      "\": </dev/tcp/$peer/" connection/port " && echo open\" 2>&1"
                      " | grep -qE 'refused|open' || echo $peer; } & done; wait")
             " cannot be reached on port " connection/port)))

(defn- set-up!
  [reserved test node]
  (remote/repeatable
    (require-root-and-tools! test node)
    (require-no-other-installation! node))
  (node/await-others! test)
  (swap! reserved assoc node c/*session*)
  ;; The servers and partitions of a killed run would fail the check of the ports.
  (db/teardown! (:db test) test node)
  (node/await-others! test)
  (remote/repeatable (require-ports! test node)))

;; `reserved` is an atom with the session of each node that this run may change.
(defrecord OS [reserved]
  os/OS
  (setup! [_ test node]
    (remote/without-trace #(set-up! reserved test node)))

  (teardown! [_ _ node]
    (swap! reserved dissoc node)))

(defn os
  []
  (->OS (atom {})))
