(ns gossip-rs.error
  "Errors whose message is all that the user needs.")

(defn brief
  "An ex-info without a stack trace, which Jepsen would otherwise log."
  [message data]
  (doto ^Throwable (ex-info message data)
    (.setStackTrace (make-array StackTraceElement 0))))

(defn usage-error!
  "Ends the command with exit code 254 and this message."
  [& fragments]
  (throw (brief (apply str fragments) {::usage? true})))

(defn usage-error?
  [e]
  (::usage? (ex-data e) false))
