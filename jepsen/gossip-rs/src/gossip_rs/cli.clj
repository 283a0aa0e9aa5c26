(ns gossip-rs.cli
  "Runs a command with the options that `gossip-rs.options` has parsed."
  (:require [clojure.java.io :as io]
            [clojure.tools.logging :refer [fatal]]
            [gossip-rs.certs :as certs]
            [gossip-rs.checker :as checker]
            [gossip-rs.client :as client]
            [gossip-rs.containers :as containers]
            [gossip-rs.db :as db]
            [gossip-rs.disk :as disk]
            [gossip-rs.generator :as generator]
            [gossip-rs.grpc :as grpc]
            [gossip-rs.nemesis :as nemesis]
            [gossip-rs.remote :as remote]
            [gossip-rs.reproduction :as reproduction]
            [gossip-rs.scan :as scan]
            [gossip-rs.verdict :as verdict]
            [gossip-rs.verify :as verify]
            [gossip-rs.workload :as workload]
            [jepsen.cli :as cli]
            [jepsen.core :as jepsen]
            [jepsen.net :as net]
            [jepsen.os :as os]
            [jepsen.store :as store]
            [jepsen.tests :as tests]))

(def ^:private shared
  "The state that clients, nodes and nemesis share during a run."
  {:cluster       {}
   :sent          {}
   :unanswered    (sorted-map)
   :stopped       {}
   :client-faults {}
   :spoiled       0
   :partitioned?  false
   :last-leader   nil
   :node-died?    false
   :given-up?     false
   :scan          {:number 0, :step 0, :read []}})

(defn gossip-test
  "The test map of a planned run."
  [{:keys [nodes] :as options} {:keys [workload] :as plan}]
  (let [addresses (zipmap nodes (map containers/address nodes))
        load      (merge (workload/by-name workload)
                         plan
                         (select-keys options [:nodes :concurrency :rate :time-limit]))]
    (merge tests/noop-test
           (dissoc options :plans :nemesis)
           (update-vals shared atom)
           (select-keys plan [:workload :digest :schedule :lease-ms :planner :rules :must-overlap?
                              :records-syncs? :missing-sync? :drift-margin-ppm :ask-elsewhere])
           {:name         (str workload "-" (:nemesis plan))
            :nemesis-name (:nemesis plan)
            :test-seed    (:seed plan)
            :workers      (:concurrency options)
            :concurrency  (generator/thread-count load)
            :binary       (:bin options)
            :default-bin  verify/worker
            :old-binary   (:old-bin options)
            :addresses    addresses
            :command      (or (System/getenv "GOSSIP_COMMAND") "lein run")
            :os           os/noop
            :net          net/iptables
            :remote       (remote/ssh addresses)
            :db           (db/->DB)
            :client       (scan/->Client (client/->Client nil nil))
            :dir          disk/dir
            :scans?       (:scans? load)
            :nemesis      (nemesis/->Nemesis)
            :generator    (generator/generator load)
            :checker      (checker/checker)
            :contract     (delay (grpc/load-contract (verify/contract)))
            :nonserializable-keys (conj (keys shared) :contract)})))

(defn- prepare!
  "Prints what a run will do, creates its folder, and returns its test map."
  [options plan]
  (let [test     (jepsen/prepare-test (gossip-test options plan))
        schedule (verify/schedule-text (:schedule plan))]
    (println (reproduction/command test))
    (println schedule)
    (spit (store/path! test "schedule.edn") schedule)
    (cond-> test
      (:tls test) (assoc :certs (certs/make! (store/path! test "certs") (:nodes test))))))

(defn- run-one!
  "Runs one plan and returns its verdict."
  [options plan]
  (let [test (prepare! options plan)]
    (try (:valid? (:results (jepsen/run! test)))
         (catch Exception e
           (checker/crashed! test e)))))

(defn- with-ssh
  "Adds the options in Jepsen's form. Containers use the key that the control
  container made, unless the user names another."
  [options]
  (let [container-key (when (and (some containers/container (:nodes options))
                                 (.canRead (io/file containers/key-file)))
                        containers/key-file)]
    (assoc options
           :ssh               (assoc (select-keys options [:username :password :strict-host-key-checking])
                                     :private-key-path (or (:ssh-private-key options) container-key))
           :leave-db-running? (:leave-db-running options)
           :logging-json?     (:logging-json options))))

(defn- analyze!
  "Checks a stored run again. Returns the exit code."
  [which]
  (let [stored (try (store/test which)
                    (catch Exception _ nil))]
    (cond (not (:workload stored))
          (do (println (str "--test " which ": no such run is stored here;"
                            " give its folder under store, or a number such as -1, the last"))
              254)

          (not (.isFile (store/path stored "history.edn")))
          (verdict/exit-code (checker/crashed! (checker/for-analysis stored)
                                               (ex-info "it stored no history" {})))

          :else
          (let [test (checker/for-analysis stored)]
            (store/with-handle [test test]
              (verdict/exit-code (:valid? (:results (jepsen/analyze! test)))))))))

(defn execute!
  "Runs a command and returns its exit code."
  [command {:keys [plans] :as options}]
  (case command
    "test"     (->> plans
                    (verdict/until-failure (partial run-one! (with-ssh options)))
                    verdict/exit-code)
    ; One at a time: a run's folder is named after the time at which it was prepared.
    "test-all" (->> (apply list plans)
                    (map (partial prepare! (with-ssh options)))
                    cli/test-all-run-tests!
                    cli/test-all-print-summary!
                    keys
                    verdict/worst
                    verdict/exit-code)
    "analyze"  (analyze! (:test options))
    "serve"    ((get-in (cli/serve-cmd) ["serve" :run])
                {:options (assoc options :ip (:host options))})))

(defn run
  "Runs a command and exits. Each run prints its report instead of Jepsen's whole
  result map, which is in results.edn."
  [command options]
  (System/exit
    (try (with-redefs [jepsen/log-results (fn [test]
                                            (checker/show-report!)
                                            test)]
           (execute! command options))
         (catch Throwable e
           (fatal e "the run crashed")
           (verdict/exit-code :crashed))
         (finally
           (checker/show-report!)))))
