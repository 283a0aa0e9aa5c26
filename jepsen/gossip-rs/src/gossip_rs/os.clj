(ns gossip-rs.os
  "Reserves the nodes for one run at a time. It installs nothing on them."
  (:require
   [gossip-rs.error :as error]
   [gossip-rs.node :as node]
   [jepsen.control :as c]
   [jepsen.os :as os]))

(def ^:private lock-script
  "Locks the parent of `node/dir`, which exists before a run and is never removed.
  A background process holds the lock until this SSH connection closes, so even a
  run that is killed releases it."
  (str "exec 9<\"$(dirname " node/dir ")\" || exit; "
       "flock -w 3 9 || { echo busy; exit; }; "
       "setsid tail -s 0.2 --pid=\"$1\" -f /dev/null >/dev/null 2>&1 </dev/null &"))

(def os
  (reify os/OS
    (setup! [_ _ node]
      ;; The login shell's parent is the SSH server's process for this connection.
      (when (= "busy" (c/exec :bash :-c lock-script :bash (c/lit "$PPID")))
        (error/usage-error! "another run is using " node
                             ". Wait for it to end, or stop it")))

    (teardown! [_ _ _])))
