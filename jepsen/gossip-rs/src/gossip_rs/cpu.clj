(ns gossip-rs.cpu
  "Records the server's CPU time on the current node, if that shares the control
  machine's processors. A stall that the servers caused excuses no missed bound."
  (:require
   [gossip-rs.node :as node]))

(def log "cpu.log")

(def ^:private program "gossip-cpu")

(defn start-recording!
  []
  (when (= (node/control-boot-id) (node/boot-id))
    (node/install-script! program)
    (node/repeatable-sh "pkill -x " program "; cd " node/dir "; "
                        "setsid ./" program " >>" log " 2>&1 </dev/null &")))

(defn stop-recording!
  []
  (node/repeatable-sh "pkill -x " program " || true"))
