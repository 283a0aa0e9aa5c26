(ns gossip-rs.error
  "Helpers for exceptions."
  (:require
   [clojure.string :as str]))

(defn abbreviate
  "A text as one short line of a message."
  [text]
  (let [line (str/replace (str/trim (str text)) #"\s+" " ")]
    (subs line 0 (min 200 (count line)))))

(defn brief
  "An ex-info without a stack trace, which Jepsen would otherwise log."
  [message data]
  (doto ^Throwable (ex-info message data)
    (.setStackTrace (make-array StackTraceElement 0))))

(defn causes
  "An exception, followed by its chain of causes."
  [e]
  (take-while some? (iterate ex-cause e)))

(defn usage-error!
  "Ends the command with exit code 254 and this message."
  [& fragments]
  (throw (brief (apply str fragments) {::usage? true})))

(defn usage-error?
  [e]
  (::usage? (ex-data e) false))
