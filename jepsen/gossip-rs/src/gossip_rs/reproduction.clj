(ns gossip-rs.reproduction
  "The command that repeats a run."
  (:require [clojure.string :as str]
            [gossip-rs.verify :as verify]))

(defn- shell-word
  [value]
  (let [text (str value)]
    (if (re-find #"[^\w./,-]" text)
      (str "'" (str/replace text "'" "'\\''") "'")
      text)))

(defn- planner
  "A stored run of `combined` that names no planner used the first."
  [{:keys [planner nemesis-name schedule-file]}]
  (when (and (not schedule-file)
             (str/includes? (str nemesis-name) "combined"))
    (or planner 1)))

(defn command
  "The command line for a test map, without the password."
  [test]
  (let [unless (fn [default value]
                 (when-not (= default value)
                   value))
        flags  [["--workload"         (:workload test)]
                ["--nemesis"          (:nemesis-name test)]
                ["--nodes"            (str/join "," (:nodes test))]
                ["--time-limit"       (:time-limit test)]
                ["--concurrency"      (:workers test (:concurrency test))]
                ["--rate"             (:rate test)]
                ["--test-seed"        (:test-seed test)]
                ["--planner"          (planner test)]
                ["--nemesis-interval" (:nemesis-interval test)]
                ["--overlap"          (:overlap test)]
                ["--long-faults"      (:long-faults test)]
                ["--schedule"         (:schedule-file test)]
                ["--bin"              (unless (:default-bin test verify/worker) (:bin test))]
                ["--old-bin"          (:old-bin test)]
                ["--mutant"           (:mutant test)]
                ["--shared"           (unless "/shared" (:shared test))]
                ["--username"         (unless "root" (:username test))]
                ["--ssh-private-key"  (:ssh-private-key test)]
                ["--tls"              (:tls test)]]]
    (->> (for [[flag value] flags
               :when value]
           (if (true? value)
             flag
             (str flag " " (shell-word value))))
         (concat [(or (:command test) "lein run") "test"])
         (str/join " "))))
