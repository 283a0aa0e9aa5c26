(ns gossip-rs.cli-test
  "The command line, with everything real except the nodes and the run itself."
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [clojure.test :refer [are deftest is]]
   [gossip-rs.cli :as cli]
   [gossip-rs.containers :as containers]
   [gossip-rs.core :as core]
   [gossip-rs.custom :as custom]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.interrupt :as interrupt]
   [gossip-rs.main :as main]
   [gossip-rs.options :as options]
   [gossip-rs.plan :as plan]
   [gossip-rs.programs :as programs]
   [gossip-rs.reproduction :as reproduction]
   [gossip-rs.verify :as verify]
   [gossip-rs.workload :as workload]
   [jepsen.core :as jepsen]
   [jepsen.history :as history]
   [jepsen.store :as store]
   [jepsen.store.format :as store.format]))

(defn- prepare
  "The options of a command line, or its usage error. n1 to n5 exist, as containers."
  [line & {:keys [without-ssh containers?]}]
  (with-redefs [containers/running? (constantly containers?)
                hosts/await-ssh     (fn [nodes _] (filter (set without-ssh) nodes))
                hosts/address       #(when (re-matches #"n\d" %) "127.0.0.1")
                hosts/container     #(when (re-matches #"n[1-5]" %) "127.0.0.1")]
    (let [[command & arguments] (str/split line #" ")]
      (try
        (plan/prepare command (options/parse command arguments))
        (catch clojure.lang.ExceptionInfo e
          (ex-message e))))))

(deftest the-defaults
  (let [{:keys [nodes concurrency time-limit rate plans]} (prepare "test")]
    (is (= [["n1" "n2" "n3" "n4" "n5"] 10 60 200.0] [nodes concurrency time-limit rate]))
    (is (= [["lease-exclusivity" "pause-random-node"]]
           (map (juxt :workload :nemesis) plans)))))

(deftest strangers-reach-neither-the-nodes-nor-the-results
  (is (not (:tls (prepare "test"))))
  (is (:tls (prepare "test --nodes n1,n2,n9")))
  (is (= "127.0.0.1" (:host (options/parse "serve" [])))))

(deftest nodes-and-seeds-can-be-given-in-several-ways
  (is (= [["n1" "n2" "n3"] 6]
         ((juxt :nodes :concurrency) (prepare "test --nodes 3 --concurrency 2n"))))
  (is (= ["n4" "n1" "n2"] (:nodes (prepare "test -n n4 --node n1 -n n2"))))
  (doseq [flag ["--seed" "--test-seed"]]
    (is (= [7] (map :seed (:plans (prepare (str "test " flag " 7")))))))
  (is (= 3 (count (distinct (map :seed (:plans (prepare "test --test-count 3"))))))))

(deftest the-servers-get-ids-and-a-repeat-gets-the-ssh-names
  (with-redefs [hosts/await-ssh (constantly nil)]
    (let [prepare #(plan/prepare "test" (options/parse "test" ["--nodes" %]))
          names   "admin@127.0.0.1,127.0.0.2,::ffff:127.0.0.3"
          options (prepare names)
          test    (core/settings options (first (:plans options)))]
      (is (= {"127.0.0.1" "127.0.0.1", "127.0.0.2" "127.0.0.2", "ffff-127.0.0.3" "127.0.0.3"}
             (:addresses test)))
      (is (= ["admin" "root" "root"] (map (comp :user (:hosts test)) (:nodes test))))
      (is (some #{names} (reproduction/arguments test)))
      (is (thrown-with-msg? Exception #"all be IPv4, or all IPv6"
                            (prepare "127.0.0.1,127.0.0.2,::1"))))))

(deftest a-nodes-file-may-come-from-windows
  (fixtures/with-folder
    (fn [folder]
      (let [file  (io/file folder "nodes")
            parse #(do (spit file %) (prepare (str "test --nodes-file " file)))]
        (is (= ["n3" "n1" "n2"] (:nodes (parse "\uFEFFn3\r\n n1 \r\n\r\nn2"))))
        (is (re-find #"names no node" (parse "\n")))))))

(deftest test-all-covers-every-workload-and-every-nemesis-of-one-build
  (let [nemeses #(map :nemesis (:plans (prepare (str "test-all -w full-lifecycle --nodes " %))))
        all     (concat (remove #{"upgrade"} (map :name (:nemeses (verify/catalog))))
                        (custom/names))]
    (is (= all (nemeses 5)))
    (is (= (remove #{"partition-ring"} all) (nemeses 3))))
  (is (= (workload/names) (map :workload (:plans (prepare "test-all --nemesis kill")))))
  (is (every? (set (workload/names)) (map :name (:workloads (verify/catalog))))
      "this tier has every workload of the local tier"))

(deftest test-all-uses-every-value-of-a-repeated-flag
  (is (= [["lock" "none"] ["lock" "clock-skew"] ["rebalance" "none"] ["rebalance" "clock-skew"]]
         (->> "test-all -w lock -w rebalance -w lock --nemesis none --nemesis clock-skew"
              prepare
              :plans
              (map (juxt :workload :nemesis)))))
  (is (re-find #"--workload nonsense" (prepare "test-all -w lock -w nonsense")))
  (is (re-find #"nonsense" (prepare "test-all --nemesis none --nemesis nonsense"))))

(deftest custom-nemeses-take-turns-and-a-stored-schedule-repeats-them
  (let [[plan] (:plans (prepare (str "test --nodes 3 --time-limit 150"
                                     " --nemesis rolling-restart,kill,admin")))]
    (is (= "kill-random-node,admin,rolling-restart" (:nemesis plan)))
    (is (= [["admin" ["n1"]] ["rolling-restart" ["n1"]]
            ["admin" ["n2"]] ["rolling-restart" ["n2"]]]
           (->> (filter custom/step? (:schedule plan))
                (map (comp (juxt :name :nodes) :value))
                (take 4))))
    (fixtures/with-folder
      (fn [folder]
        (let [file    (doto (io/file folder "schedule.edn")
                        (spit (verify/schedule-text (:schedule plan))))
              [again] (:plans (prepare (str "test --nodes 3 --time-limit 150 --schedule " file)))]
          (is (= (select-keys plan [:nemesis :schedule])
                 (select-keys again [:nemesis :schedule]))))))))

(deftest the-flags-that-shape-a-history-are-in-its-reproduction
  (let [flags   "--lease-ms 500 --ops-per-shard 5000 --contended-shards 2"
        options (prepare (str "test " flags))
        test    (core/settings options (first (:plans options)))]
    (is (= 500 (:lease-ms test)))
    (is (str/includes? (reproduction/command test) flags))))

(deftest make-jepsen-accepts-every-name
  (let [nemeses (concat (mapcat (juxt :name :short) (:nemeses (verify/catalog))) (custom/names))
        check   (partial shell/sh "../../docker/check-names")]
    (is (= "" (:err (check "--nemesis" (str/join "," (remove nil? nemeses))))))
    (is (= "" (:err (apply check (interleave (repeat "-w") (workload/names))))))))

(deftest running-containers-that-cannot-be-reached-need-bin-run
  (is (re-find #"Use bin/run" (prepare "test" :without-ssh ["n1"] :containers? true))))

(deftest a-custom-nemesis-may-overlap-others
  (is (map? (prepare "test --nemesis combined,admin")))
  (is (map? (prepare "test --nemesis combined,rolling-restart")))
  (is (re-find #"name one of admin" (prepare "test --nemesis custom"))))

(deftest the-operators-settings-replace-the-tuning
  (let [[plan] (:plans (prepare "test --nemesis combined --node-flags --threads=2"))]
    (is (nil? (:tuning plan)))
    (is (= {"GOSSIP_THREADS" "2"} (:env (:node-settings plan)))))
  (is (re-find #"no such setting" (prepare "test --node-flags --thread=2"))))

(deftest a-mistake-in-a-custom-nemesis-is-refused-before-the-run
  (are [extra message] (with-redefs [custom/package (constantly
                                                      (merge {:effects #{}, :invoke vector}
                                                             extra))]
                         (re-find message (prepare "test --nodes 3 --nemesis admin")))
    {:nodes (constantly ["n5"])}         #"must return some of"
    {:nodes (constantly [])}             #"must return some of"
    {:nodes (constantly [:leader "n1"])} #"must return some of"
    {:nodes (fn [] ["n1"])}              #"ArityException"
    {:node (constantly ["n1"])}          #"unknown key :node"))

(deftest a-batch-continues-after-a-bad-line
  (let [code   (atom nil)
        output (with-in-str "test --time-limit 0\nanalyze --help\n"
                 (with-out-str (reset! code (main/run ["batch"]))))]
    (is (= ["batch: ready" "batch: exit 254" "batch: exit 0"]
           (re-seq #"(?m)^batch: .*" output)))
    (is (= 255 @code))))

(deftest a-bad-argument-is-named
  (are [line message] (re-find message (str (prepare line)))
    "test --workload nonsense"     #"--workload nonsense: no such workload"
    "test --nemesis nonsense"      #"--nemesis.*nonsense"
    "test --nodes n1,n1,n2"        #"named more than once"
    "test --nodes n1,n2,elsewhere" #"no such host: elsewhere"
    "test --time-limit 0"          #"must be a whole number from 1"
    "test --time-limit 5001"       #"more than 1000000 operations"
    "test --time-limit 4900"       #"heap.*JEPSEN_HEAP=6g"
    "test --node-log warn"         #"must be debug, trace"
    "test --repeat 0"              #"must be a whole number from 1"
    "test --nemesis-interval 0"    #"must be a number from 0.1"
    "test --old-bin nowhere"       #"is not an executable file"
    "test --bin nowhere"           #"is not an executable file"
    "test more"                    #"more: unexpected argument"))

(deftest an-earlier-result-does-not-survive-a-bad-argument
  (fixtures/with-folder
    (fn [folder]
      (let [file (doto (io/file folder "result.json") (spit "PASS"))]
        (is (string? (prepare (str "test --time-limit 15s --result-file " file))))
        (is (not (.exists file)))))))

(deftest a-missing-program-is-named-only-if-it-is-required
  (with-redefs [programs/beside (constantly "nowhere")]
    (is (re-find #"needs gossip-scan" (prepare "test --workload scan-exactly-once")))
    (is (re-find #"needs gossipctl" (prepare "test-all")))
    (is (re-find #"needs gossipctl" (prepare "test --tls")))
    (is (map? (prepare "test")))))

(deftest a-run-never-uses-fewer-nodes-than-exist
  (is (re-find #"^no SSH on n3, n5 within \d+ s" (prepare "test" :without-ssh ["n3" "n5"])))
  (is (map? (prepare "test --nodes 3" :without-ssh ["n5"]))))

(deftest the-help-lists-workloads-and-nemeses
  (is (re-find #"(?s)lease-exclusivity +Many workers.*partition-ring +\w" (options/help "test"))))

(defn- execute
  "Runs a command whose runs get these verdicts. Returns its exit :code, its
  :output, and the :seeds of the runs."
  [line verdicts]
  (let [seeds (atom [])
        code  (atom nil)
        run!  (fn [test]
                (let [verdict (nth verdicts (count @seeds))]
                  (swap! seeds conj (:test-seed test))
                  (when (= :crashed verdict)
                    (throw (ex-info "planted" {})))
                  (assoc test :results {:valid? verdict})))]
    (fixtures/with-folder
      #(with-redefs [store/base-dir (str %)
                     jepsen/run!    run!]
         (let [options (prepare (str line " -w full-partition --nemesis none"))
               output  (with-out-str
                         (reset! code (cli/execute! (re-find #"\S+" line) options)))]
           {:code @code, :output output, :seeds @seeds})))))

(deftest every-verdict-reaches-the-exit-code
  (are [verdicts code] (= code
                          (:code (execute "test --test-count 2" verdicts))
                          (:code (execute "test-all --test-count 2" verdicts)))
    [true true]      0
    [true false]     1
    [false :unknown] 1
    [false :crashed] 1
    [true :unknown]  2
    [true :crashed]  255))

(deftest only-test-stops-at-the-first-seed-that-does-not-pass
  (is (= [1 2] ((juxt (comp count :seeds) :code)
                (execute "test --test-count 2" [:unknown false]))))
  (is (= [2 1] ((juxt (comp count :seeds) :code)
                (execute "test-all --test-count 2" [:unknown false])))))

(deftest repeat-runs-one-seed-and-counts-its-failures
  (let [{:keys [code output seeds]} (execute "test --seed 7 --repeat 3" [false true false])]
    (is (= [1 [7 7 7]] [code seeds]))
    (is (str/includes? output "3 runs: 1 PASS, 2 FAIL, 0 UNKNOWN"))))

(defn- crash-after
  "Stands in for a run that records this history, calls `before-crash` with the
  test, and then loses its SSH connection."
  [history before-crash test]
  (store/with-handle [test test]
    (store/with-history! [test (store/save-0! test)]
      (doseq [[index op] (map-indexed vector history)]
        (store.format/append-to-big-vector-block! (:history-writer (:store test))
                                                  (history/op (assoc op :index index))))
      (before-crash test)
      (throw (ex-info "planted" {:type :jepsen.control/ssh-failed})))))

(deftest a-crash-hides-no-violation-and-its-folder-can-be-analyzed-anywhere
  (doseq [[history code] {(fixtures/sequential-history {:f :digest, :out {:exit 7}}) 1
                          (fixtures/sequential-history {:f :digest, :out {:exit 0}}) 255
                          (fixtures/bad-history "S2-stale-fence-accepted")           1}]
    (fixtures/with-folder
      #(with-redefs [store/base-dir (str (io/file % "store"))
                     jepsen/run!    (partial crash-after history identity)]
         (let [moved (io/file % "moved")]
           (with-out-str
             (is (= code (cli/execute! "test" (prepare "test --nemesis none"))))
             (is (.renameTo (.getCanonicalFile (io/file % "store/current")) moved))
             (dotimes [_ 2]
               (is (= code (cli/execute! "analyze" {:test (str moved)}))))))))))

(defn- analyze-with-losses
  "The exit code and the report of a run with this history that lost connections."
  [history]
  (let [lose! (fn [test]
                (spit (store/path! test "deaths.edn") "")
                (run! (:on-loss (:remote test)) ["n2" "n1" "n2"]))]
    (fixtures/with-folder
      (fn [folder]
        (with-redefs [store/base-dir (str folder)
                      jepsen/run!    (partial crash-after history lose!)]
          (let [run  (str folder "/current")
                code (binding [*out* (java.io.StringWriter.)]
                       (cli/execute! "test" (prepare "test -w lock --nemesis none"))
                       (cli/execute! "analyze" {:test run}))]
            {:code   code
             :report (slurp (str run "/report.txt"))
             :result (slurp (str run "/result.json"))}))))))

(deftest a-run-that-ssh-ended-is-unknown-and-may-be-repeated
  (doseq [[f in] {:update-set  {:element 0, :final? true}
                  :read-set    {:final? true}
                  :read-owners {:items ["a"], :workers ["w"]}
                  :read-job    {:job "j", :items ["a"], :final? true}
                  :quiet       {}}
          :let   [call {:f f, :in in, :type :info, :error [:ssh-failed "n2 is gone"], :abort? true}
                  {:keys [code report result]} (analyze-with-losses
                                                 (fixtures/sequential-history call))]]
    (is (= 2 code) report)
    (is (re-find #"\"retryable\": *true" result) report)
    (is (str/includes? report "n2 is gone"))
    (is (str/includes? report "lost the SSH connection to n1, n2 (2 times)"))))

(defn- interrupt-and-copy!
  "Copies the run's folder as it is when the JVM halts."
  [copy test]
  (swap! (:recording test) merge (:store test) {:stop-monitor! (constantly nil)})
  (#'interrupt/save! test)
  (shell/sh "cp" "-r" (str (store/path test)) copy))

(deftest both-commands-analyze-an-interrupted-run
  (doseq [[history code] {[]                                                         2
                          (fixtures/sequential-history {:f :digest, :out {:exit 0}}) 2
                          (fixtures/bad-history "S2-stale-fence-accepted")           1}]
    (fixtures/with-folder
      (fn [folder]
        (let [copy (str folder "/copy")]
          (with-redefs [store/base-dir (str folder "/store")
                        jepsen/run!    (partial crash-after history #(interrupt-and-copy! copy %))]
            (with-out-str
              (cli/execute! "test" (prepare "test --nemesis none"))
              (dotimes [_ 2]
                (is (= code (:exit (shell/sh programs/verifier "analyze" copy))))
                (is (= code (cli/execute! "analyze" {:test copy})))))))))))

(deftest the-test-map-does-not-reveal-the-password
  (let [options (assoc (prepare "test --password swordfish") :argv ["--password" "swordfish"])
        test    (core/gossip-test (core/settings options (first (:plans options))))]
    (is (not (str/includes? (pr-str (store/serializable-test test) (:remote test)) "swordfish")))))
