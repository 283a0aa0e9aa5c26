(ns gossip-rs.main
  "The entry point of `lein run`. It validates the arguments before it loads
  Jepsen, which takes a while."
  (:require
   [clojure.java.io :as io]
   [gossip-rs.batch :as batch]
   [gossip-rs.error :as error]
   [gossip-rs.options :as options]
   [gossip-rs.plan :as plan]))

(def ^:private jepsen-cli
  "`gossip-rs.cli/execute!`, or nil if this JVM cannot load Jepsen."
  (delay
    (let [java (.feature (Runtime/version))]
      (if (< java 25)
        (println (str "The suite needs Java 25 or newer, but this is " java
                      ". Install one, or set JAVA_CMD=/path/to/java"))
        (do (println "Loading Jepsen")
            (requiring-resolve 'gossip-rs.cli/execute!))))))

(declare run)

(defn- execute!
  [command options]
  (cond
    (nil? @jepsen-cli)  255
    (= "batch" command) (batch/execute! run (lazy-seq (line-seq (io/reader *in*))))
    :else               (@jepsen-cli command options)))

(defn- dispatch
  [[command & arguments :as argv]]
  (if (options/commands command)
    (let [options (assoc (options/parse command arguments) :argv argv)]
      (cond
        (:help options)
        (do (println (options/help command)) 0)

        (options/test-command? command)
        (execute! command (plan/prepare command options))

        :else
        (execute! command options)))
    (do (println options/overview)
        (if (#{"help" "--help" "-h"} command) 0 254))))

(defn run
  "Executes a command line, and returns its exit code."
  [argv]
  (try
    (dispatch argv)
    ;; An uncaught exception would exit with 1, which means a violation.
    (catch Throwable e
      (if (error/usage-error? e)
        (do (println (ex-message e)) 254)
        (do (.printStackTrace e) 255)))))

(defn -main
  [& argv]
  (System/exit (run argv)))
