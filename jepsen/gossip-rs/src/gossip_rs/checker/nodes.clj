(ns gossip-rs.checker.nodes
  "Checks that no node died, and that no log has a line from
  resources/bad-log-lines.txt."
  (:require
   [clojure.edn :as edn]
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.history :as h]
   [jepsen.checker :as checker]
   [jepsen.store :as store]))

(defn- lines
  [source]
  (remove str/blank? (str/split-lines (slurp source))))

(defn- exists?
  [file]
  (.isFile (io/file file)))

(defn- ^:check deaths
  [file]
  (distinct (for [line (lines file)
                  :let [death (edn/read-string {:default (fn [_ value] value)} line)]]
              (str (:node death) " exited unexpectedly: " (:last-line death)))))

(defn- bad-lines
  "The first few bad lines of a log."
  [patterns file]
  (with-open [reader (io/reader file)]
    (into []
          (comp (filter (fn [line] (some #(str/includes? line %) patterns)))
                (take 5))
          (line-seq reader))))

(defn- log-file
  [folder node program]
  (io/file folder node (str program ".log")))

(defn- ^:check log-failures
  [folder node]
  (let [patterns (lines (io/resource "bad-log-lines.txt"))]
    (for [program ["gossip-worker" "gossip-scan" "gossipctl"]
          :let    [file (log-file folder node program)]
          :when   (exists? file)
          line    (bad-lines patterns file)]
      (str "log of " (when-not (= "gossip-worker" program) (str program " on "))
           node ": " line))))

(defn check
  "Returns the failures as :wrong. Missing evidence could hide one, so it makes the
  result unknown, and is listed as :unseen or :missing-logs."
  [folder nodes]
  (let [deaths-file (io/file folder "deaths.edn")
        monitored?  (exists? deaths-file)
        has-log?    #(exists? (log-file folder % "gossip-worker"))
        results     (cons (h/attempt #(hash-map :violations (when monitored? (deaths deaths-file))))
                          (for [node nodes]
                            (h/attempt #(hash-map :violations (log-failures folder node)))))
        wrong       (mapcat :violations results)
        unseen      (concat (when-not monitored?
                              ["node exits were not monitored"])
                            (for [error (keep :error results)]
                              (str "a log was not checked: " error)))
        missing     (for [node (remove has-log? nodes)]
                      (str "there is no log of " node))]
    {:valid? (h/verdict wrong (every? empty? [unseen missing]))
     :wrong  (vec wrong)
     :unseen (vec unseen)
     :missing-logs (vec missing)}))

(defn checker
  []
  (reify checker/Checker
    (check [_ test _ _]
      (check (store/path test) (:nodes test)))))
