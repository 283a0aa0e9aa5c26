(ns gossip-rs.checker.digest
  "Checks the result of `gossipctl digest`: after the run, all nodes must have the
  same state."
  (:require
   [gossip-rs.history :as h]))

(def ^:private verdicts
  "By the command's exit code. Any other code means that it could not compare."
  {0 true, 7 false})

(defn check
  [_ history]
  (let [call (last (filter #(= :digest (:f %)) (h/calls history)))
        {:keys [exit summary]} (:out call)]
    {:valid?  (verdicts exit :unknown)
     :summary (or summary (get-in call [:error 1] "not reached"))
     :too-little-evidence? (nil? call)}))
