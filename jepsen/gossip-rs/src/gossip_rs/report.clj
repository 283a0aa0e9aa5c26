(ns gossip-rs.report
  "Has `gossip-verify` replay the history and write the run's reports."
  (:require
   [clojure.java.io :as io]
   [clojure.tools.logging :refer [info warn]]
   [gossip-rs.reproduction :as reproduction]
   [gossip-rs.verify :as verify]
   [jepsen.store :as store]))

(defn- settings
  [test]
  {:workload      (:workload test)
   :criteria      (verify/criteria (:workload test))
   :nemesis       (:nemesis-name test)
   :planned-as    (:planned-as test)
   :nodes         (vec (:nodes test))
   :concurrency   (:workers test (:concurrency test))
   :seed          (:test-seed test)
   :digest        (str (:digest test))
   :command       (reproduction/command test)
   :replayed?     (some? (:schedule-file test))
   :must-overlap? (:must-overlap? test)
   :crash         (:crash test)
   :interrupted?  (:interrupted? test)
   :retryable?    (or (:retryable? test) (:interrupted? test))
   :zero-ms       (:zero-ms test)
   :folder        (str (store/path test))
   :result-file   (some-> (:result-file test) io/file .getAbsolutePath)
   :election-timeout-ms (:election-timeout-ms (:node-settings test))
   :settings-notes      (:notes (:node-settings test))})

(defn describe!
  "Writes run.edn, which `gossip-verify` needs in addition to the history."
  [test findings]
  (spit (store/path! test "run.edn")
        (prn-str (cond-> (merge (settings test) findings)
                   (:interrupted? test)
                   (update :missing-evidence conj "the run was interrupted")))))

(defn write!
  "Returns the :verdict of `gossip-verify`, and the :report as text."
  [test findings]
  (describe! test findings)
  (let [result (verify/check! (.getCanonicalPath (store/path! test)) #(info %))]
    (when-let [error (:error (:verdict result))]
      (warn "gossip-verify gave no verdict:" error))
    result))
