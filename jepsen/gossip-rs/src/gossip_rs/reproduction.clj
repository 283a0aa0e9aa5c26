(ns gossip-rs.reproduction
  "The command that repeats a run."
  (:require
   [clojure.string :as str]
   [gossip-rs.programs :as programs]))

(defn shell-quote
  [value]
  (let [text (str value)]
    (if (re-find #"^$|[^\w./,-]" text)
      (str "'" (str/replace text "'" "'\\''") "'")
      text)))

(defn invocation
  "How the suite was started, with the variables that a repeat needs."
  [environment]
  (str/join " " (concat (for [name  ["GOSSIP_BIN_DIR" "JEPSEN_HEAP"]
                              :let  [value (get environment name)]
                              :when (seq value)]
                          (str name "=" (shell-quote value)))
                        [(get environment "GOSSIP_COMMAND" "lein run")])))

(defn- unless-default
  [default value]
  (when (not= default value)
    value))

(defn- flags
  [test]
  [["--workload" (:workload test)]
   ["--nemesis" (:nemesis-name test)]
   ["--nodes" (str/join "," (:ssh-names test (:nodes test)))]
   ["--time-limit" (:time-limit test)]
   ["--concurrency" (:workers test (:concurrency test))]
   ["--rate" (:rate test)]
   ["--lease-ms" (:given-lease-ms test)]
   ["--ops-per-shard" (:ops-per-shard test)]
   ["--contended-shards" (:contended-shards test)]
   ["--test-seed" (:test-seed test)]
   ["--nemesis-interval" (:nemesis-interval test)]
   ["--overlap" (:overlap test)]
   ["--long-faults" (:long-faults test)]
   ["--schedule" (:schedule-file test)]
   ["--faults" (:faults test)]
   ["--bin" (unless-default (:default-bin test programs/worker) (:bin test))]
   ["--old-bin" (:old-bin test)]
   ["--node-flags" (:flags (:node-settings test))]
   ["--node-log" (:node-log test)]
   ["--mutant" (:mutant test)]
   ["--shared" (unless-default "/shared" (:shared test))]
   ["--username" (:username test)]
   ["--ssh-private-key" (:ssh-private-key test)]
   ["--system-clock" (:system-clock test)]
   ["--tls" (:tls test)]])

(defn arguments
  "The arguments of `test` for a test map. They omit the password."
  [test]
  (for [[flag value] (flags test)
        :when        value
        word         (if (true? value) [flag] [flag (str value)])]
    word))

(defn command
  "The command line for a test map."
  [test]
  (str/join " " (list* (or (:command test) "lein run")
                       "test"
                       (map shell-quote (arguments test)))))
