(ns gossip-rs.cli
  "What the commands do with options that `gossip-rs.options` has understood."
  (:require [clojure.java.io :as io]
            [clojure.tools.logging :refer [fatal]]
            [gossip-rs.certs :as certs]
            [gossip-rs.checker :as checker]
            [gossip-rs.client :as client]
            [gossip-rs.containers :as containers]
            [gossip-rs.db :as db]
            [gossip-rs.generator :as generator]
            [gossip-rs.grpc :as grpc]
            [gossip-rs.nemesis :as nemesis]
            [gossip-rs.remote :as remote]
            [gossip-rs.scan :as scan]
            [gossip-rs.verify :as verify]
            [gossip-rs.workload :as workload]
            [jepsen.cli :as cli]
            [jepsen.core :as jepsen]
            [jepsen.net :as net]
            [jepsen.os :as os]
            [jepsen.store :as store]
            [jepsen.tests :as tests]))

(def ^:private shared
  "What clients, nodes and nemesis tell each other while a run lasts."
  {:cluster {}, :sent {}, :unanswered (sorted-map), :stopped {}, :client-faults {}, :spoiled 0
   :scan {:number 0, :step 0, :read []}})

(defn gossip-test
  "The test map of a planned run."
  [{:keys [nodes concurrency rate time-limit] :as options} {:keys [workload seed lease-ms] :as plan}]
  (let [roots     (workload/roots generator/main (workload/root-count workload (* rate time-limit)))
        addresses (into {} (for [node nodes] [node (containers/address node)]))]
    (merge tests/noop-test
           (dissoc options :plans :nemesis)
           (update-vals shared atom)
           (select-keys plan [:drift-margin-ppm :ask-elsewhere])
           {:name         (str workload "-" (:nemesis plan))
            :workload     workload
            :nemesis-name (:nemesis plan)
            :test-seed    seed
            :digest       (:digest plan)
            :schedule     (:schedule plan)
            :lease-ms     lease-ms
            :binary       (:bin options)
            :old-binary   (:old-bin options)
            :addresses    addresses
            :command      (or (System/getenv "GOSSIP_COMMAND") "lein run")
            :os           os/noop
            :net          net/iptables
            :remote       (remote/ssh addresses)
            :db           (db/->DB)
            :client       (scan/->Client (client/->Client nil nil))
            :dir          db/dir
            :scans?       (:scans? (workload/by-name workload))
            :nemesis      (nemesis/->Nemesis)
            :generator    (generator/generator (merge (workload/by-name workload) plan
                                                      {:nodes nodes, :concurrency concurrency, :rate rate, :time-limit time-limit
                                                       :run generator/main, :roots roots}))
            :checker      (checker/checker)
            :contract     (delay (grpc/load-contract (verify/contract)))
            :nonserializable-keys (conj (keys shared) :contract)})))

(defn- run-one!
  "Prints what will happen, and has it happen."
  [options plan]
  (let [test (jepsen/prepare-test (gossip-test options plan))]
    (println (checker/command test))
    (println (verify/schedule-text (:schedule plan)))
    (spit (store/path! test "schedule.edn") (verify/schedule-text (:schedule plan)))
    (cond-> test (:tls test) (assoc :certs (certs/make! (store/path! test "certs") (:nodes test))))))

(defn- with-ssh
  "Options as Jepsen has them. Containers take the key that control made, unless the user names another."
  [{:keys [nodes username password strict-host-key-checking ssh-private-key leave-db-running logging-json] :as options}]
  (let [made (when (and (some containers/container nodes) (.canRead (io/file containers/key-file))) containers/key-file)]
    (assoc options
           :ssh {:username username, :password password, :strict-host-key-checking strict-host-key-checking
                 :private-key-path (or ssh-private-key made)}
           :leave-db-running? leave-db-running
           :logging-json? logging-json)))

(defn- judge-again!
  [which]
  (let [stored (try (store/test which) (catch Exception _ nil))]
    (if-not (:workload stored)
      (do (println (str "--test " which ": no such run is stored here; give its folder under store, or a number such as -1, the last")) 254)
      ; Older runs did not store their margin.
      (let [margin (or (:drift-margin-ppm stored) (:drift-margin-ppm (verify/plan (select-keys stored [:nodes]))))
            test   (with-meta (assoc (dissoc stored :results) :checker (checker/checker), :drift-margin-ppm margin) (meta stored))]
        (store/with-handle [test test] (:valid? (:results (jepsen/analyze! test))))))))

(def ^:private codes {true 0, false 1, :unknown 2, :crashed 255})

(defn- carry-out
  "Gives a verdict or an exit code."
  [command {:keys [plans] :as options}]
  (case command
    "test"     (let [options (with-ssh options)]
                 (nth (remove true? (map #(:valid? (:results (jepsen/run! (run-one! options %)))) plans)) 0 true))
    ; A violation stays one, whatever became of the others.
    "test-all" (let [options (with-ssh options)
                     results (cli/test-all-print-summary! (cli/test-all-run-tests! (map #(run-one! options %) plans)))]
                 (nth (filter #(contains? results %) [false :crashed :unknown]) 0 true))
    "analyze"  (judge-again! (:test options))
    "serve"    ((get-in (cli/serve-cmd) ["serve" :run]) {:options (assoc options :ip (:host options))})))

(defn run
  "Carries a command out and exits. Each run's report stands in the place of Jepsen's whole result map, which results.edn has."
  [command options]
  (System/exit (try (let [end (with-redefs [jepsen/log-results #(do (checker/show-report!) %)] (carry-out command options))]
                      (codes end end))
                    (catch Throwable e (fatal e "the run broke off") 255)
                    (finally (checker/show-report!)))))
