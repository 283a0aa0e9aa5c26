(ns gossip-rs.shrink
  "Looks for the smallest run that still fails. `gossip-verify shrink` chooses the
  runs, as it does for the local tier, and this namespace executes them."
  (:require
   [clojure.edn :as edn]
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.verify :as verify])
  (:import
   (java.io File)))

(defn- result-line
  "Executes one run, and returns its result.json as one line."
  [run-plan! options]
  (let [file (File/createTempFile "gossip-result" ".json")]
    (try
      (run-plan! (assoc options :result-file (str file)) (verify/plan options))
      (or (not-empty (str/replace (slurp file) "\n" " "))
          "null")
      (finally
        (.delete file)))))

(defn shrink!
  "Returns the exit code: 1 if the run fails, 0 if it passes, and otherwise 2.
  `(run-plan! options plan)` executes a run."
  [run-plan! options]
  (let [shrinker (verify/start-shrinker! options)]
    (with-open [requests  (io/reader (.getInputStream shrinker))
                responses (io/writer (.getOutputStream shrinker))]
      (doseq [line (line-seq requests)]
        (if-let [[_ changes] (re-matches #"run (\{.*)" line)]
          (let [smaller (merge options (edn/read-string changes))]
            (.write responses (str (result-line run-plan! smaller) "\n"))
            (.flush responses))
          (println line))))
    (.waitFor shrinker)))
