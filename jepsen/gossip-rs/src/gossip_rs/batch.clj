(ns gossip-rs.batch
  "Executes many commands in one JVM, because loading Jepsen takes more CPU time
  than a short run.

  The commands run one at a time. Jepsen's logging is global, so concurrent runs
  need separate JVMs."
  (:require
   [clojure.string :as str]
   [gossip-rs.verdict :as verdict]))

(defn- announce!
  "Prints a line for the calling program. It is written in one piece and after a
  line break, so that other output cannot become part of it."
  [text]
  (print (str "\nbatch: " text "\n"))
  (flush))

(defn execute!
  "Calls `run` with the words of each line, as soon as that line is available.
  `run` returns an exit code. Prints `batch: ready` first, and `batch: exit CODE`
  after each command. Returns the worst code."
  [run lines]
  (announce! "ready")
  (->> (remove str/blank? lines)
       (mapv (fn [line]
               (let [code (run (str/split (str/trim line) #"\s+"))]
                 (announce! (str "exit " code))
                 code)))
       verdict/worst-exit-code))
