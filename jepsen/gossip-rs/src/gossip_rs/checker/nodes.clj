(ns gossip-rs.checker.nodes
  "Whether every node ran as it should: none ended by itself, none logged what no node may ever log."
  (:require [clojure.edn :as edn]
            [clojure.java.io :as io]
            [clojure.string :as str]
            [jepsen.checker :as checker]
            [jepsen.store :as store]))

(def ^:private bad-lines
  "Texts that no node may log, one a line."
  (delay (remove str/blank? (str/split-lines (slurp (io/resource "bad-log-lines.txt"))))))

(defn- bad-lines-in
  [log]
  (with-open [lines (io/reader log)]
    (into [] (comp (filter (fn [line] (some #(str/includes? line %) @bad-lines))) (take 5)) (line-seq lines))))

(defn- describe-death
  "A line of deaths.edn in words."
  [line]
  (let [{:keys [node last-line]} (edn/read-string {:default (fn [_ value] value)} line)]
    (str node " ended by itself: " last-line)))

(defrecord Checker []
  checker/Checker
  (check [_ test _ _]
    (let [deaths (io/file (store/path test "deaths.edn"))
          logs   (for [node (:nodes test)] [node (io/file (store/path test node "gossip-worker.log"))])
          {there true, missing false} (group-by #(.isFile ^java.io.File (second %)) logs)
          wrong  (concat (when (.isFile deaths) (distinct (map describe-death (remove str/blank? (str/split-lines (slurp deaths))))))
                         (for [[node log] there, line (bad-lines-in log)] (str "log of " node ": " line)))
          ; Missing evidence could hide a failure.
          unseen (concat (when-not (.isFile deaths) ["node exits were not monitored"]) (for [[node] missing] (str "there is no log of " node)))]
      {:valid? (cond (seq wrong) false, (seq unseen) :unknown, :else true), :wrong (vec wrong), :unseen (vec unseen)})))
