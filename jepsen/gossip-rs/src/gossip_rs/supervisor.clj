(ns gossip-rs.supervisor
  "Runs real workers on the current node, as a service manager would. See
  resources/gossip-restart. `gossip-rs.db` kills and pauses them with the node."
  (:require
   [clojure.string :as str]
   [gossip-rs.node :as node]
   [jepsen.control :as c]))

(def program "gossip-restart")

(defn install!
  []
  ;; `gossip-rs.os` recognizes a run's folder by this file.
  (node/repeatable-sh "install -D /dev/null " (node/path program))
  (node/install-script! program))

(defn start!
  "Starts a worker in the background. Options:

    :name         unique on this node
    :command      see `node/command-line`
    :log          the name of its log file
    :final-codes  the exit codes after which it is not restarted (default [0])"
  [test {:keys [name command log final-codes], :or {final-codes [0]}}]
  ;; The folder keeps a repeat from starting a second worker.
  (node/repeatable-sh "cd " node/dir "; mkdir " (c/escape (str name ".started")) " || exit 0; "
                      "setsid ./" program " "
                      (c/escape [name (str/join " " final-codes)]) " "
                      (node/command-line test command)
                      " >>" log " 2>&1 </dev/null &"))

(defn await-exit
  "Waits up to two seconds for a worker's final exit code, and returns it or nil."
  [name]
  (let [file (node/path (str name ".exit"))]
    (parse-long (node/repeatable-sh "for _ in {1..20}; do [ -s " file " ] || sleep 0.1; done; "
                                    "cat " file " 2>/dev/null || true"))))

(defn stop!
  "Signals the workers whose names start with `prefix`, by default with KILL. They
  are not restarted."
  ([prefix]
   (stop! prefix "KILL"))
  ([prefix signal]
   (node/repeatable-sh "for pid in $(pgrep -f '^/bin/sh ./" program " " prefix "'); do "
                       "kill -STOP $pid; pkill -" signal " -P $pid; pkill -CONT -P $pid; "
                       "kill -KILL $pid; done; true")))

(defn script
  "A script that applies a node's fault to its workers. `action` is :kill, :start,
  :pause or :resume. It runs in the same command that signals the server."
  [action]
  (let [killed (node/path "killed")
        paused (node/path "paused")
        signal #(str "for pid in $(pgrep -x " program "); do "
                     "pkill -" % " -P $pid; done; ")]
    (case action
      :kill   (str "touch " killed " 2>/dev/null; rm -f " paused "; " (signal "KILL"))
      :start  (str "rm -f " killed "; ")
      :pause  (str "touch " paused "; " (signal "STOP"))
      :resume (str "rm -f " paused "; " (signal "CONT")))))
