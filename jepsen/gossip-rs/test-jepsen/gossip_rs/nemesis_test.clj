(ns gossip-rs.nemesis-test
  "The real nemesis and DB, on nodes that only record their commands."
  (:require
   [clojure.string :as str]
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.custom :as custom]
   [gossip-rs.db :as gdb]
   [gossip-rs.disk :as disk]
   [gossip-rs.error :as error]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.nemesis :as gnemesis]
   [gossip-rs.remote.connections :as connections]
   [gossip-rs.verify :as verify]
   [jepsen.control :as c]
   [jepsen.control.core :as control]
   [jepsen.db :as db]
   [jepsen.nemesis :as nemesis]
   [jepsen.store :as store]))

(def ^:private nodes ["n1" "n2" "n3"])

(defn with-nodes
  "Calls `f` with a test in which n1 leads, and an atom of the commands. `respond`
  returns the output of a command."
  [opts respond f]
  (let [commands (atom [])
        session  (reify control/Remote
                   (execute! [_ _ action]
                     (swap! commands conj (:cmd action))
                     (assoc action :exit 0, :out (str (respond (:cmd action))), :err ""))
                   (upload! [_ _ _ _ _]))
        package  (gnemesis/package opts)
        test     (merge {:name       "test"
                         :start-time "0"
                         :nodes      nodes
                         :lease-ms   2000
                         :bin        "project.clj"
                         :sessions   (zipmap nodes (repeat session))
                         :nemesis    (:nemesis package)
                         :db         (gdb/db (:hooks package))}
                        opts)]
    (run! #(gdb/set-state! test % :up? true) nodes)
    (fixtures/with-folder
      #(with-redefs [store/base-dir         (str %)
                     cluster/leader         (constantly "n1")
                     cluster/await-serving! (constantly nil)
                     cluster/await-voters!  (constantly nil)]
         (f test commands)))))

(defn- running
  "Responds like a node whose server runs."
  [command]
  (when (str/includes? command "alive && echo yes")
    "yes"))

(defn invoke
  [test f value]
  (nemesis/invoke! (:nemesis test) test {:process :nemesis, :type :info, :f f, :value value}))

(deftest every-fault-in-the-table-has-a-nemesis-and-a-plot-style
  (let [{:keys [nemesis perf]} (gnemesis/package {})]
    (doseq [{:keys [start stop]} (:faults (verify/catalog))]
      (is (every? (set (keys (:handlers nemesis))) (cons start stop)) (str start))
      (is (some #(contains? (:start %) start) perf) (str start)))))

(deftest the-readmes-example-nemesis-restarts-its-node
  (is (str/includes? (slurp "README.md")
                     (slurp "src/gossip_rs/nemesis/custom/rolling_restart.clj")))
  (let [up?     (atom true)
        respond (fn [command]
                  (when (str/includes? command "pkill -TERM")
                    (reset! up? false))
                  (cond
                    (re-find #"echo \S+pid" command) (if @up? 1 2)
                    @up?                             (running command)))
        [step]  (:schedule (verify/plan {:nodes nodes, :nemesis "rolling-restart"}))]
    (with-nodes {} respond
      (fn [test commands]
        (is (nil? (:error (invoke test (:f step) (:value step)))))
        (is (re-find #"(?s)pkill -TERM.*start-stop-daemon.*--id n1" (str/join @commands)))
        (is (empty? (gdb/nodes-where test :died?)))))))

(deftest a-step-that-targets-a-role-hits-a-node-that-has-it
  (let [resolve #(gnemesis/resolve-targets %1 nodes (constantly %2))]
    (is (= {:cut [:isolate "n3"], :how :drop}
           (resolve {:cut [:isolate [:leader "n1"]], :how :drop} "n3")))
    (is (= ["n1" "n2"] (resolve [[:leader "n1"] "n2"] nil)))
    (is (= ["n2" "n3"] (resolve [[:follower "n1"] [:follower "n3"]] "n1")))
    (is (= "n1" (resolve [:follower "n1"] nil))))
  (is (= {"n1" {:wall-ms -5}}
         (gnemesis/resolve-targets {"n1" {:wall-ms -5}}
                                   nodes
                                   #(throw (ex-info "not needed" {}))))))

(deftest a-slow-disk-has-an-effect-only-if-it-delayed-a-sync
  (doseq [[delayed error] {"0" [:no-effect "no sync was delayed"], "7" nil}]
    (with-nodes {} (constantly delayed)
      (fn [test commands]
        (is (= {:nodes ["n2"], :ms 300}
               (:value (invoke test :slow-disk {:nodes [:follower "n1"], :ms 300}))))
        (is (re-find #"disk delay \S+ 300" (peek @commands)))
        (is (= error (:error (invoke test :reset-disk nil))))))))

(deftest a-step-that-fails-halfway-names-what-it-hit
  (with-nodes {} #(if (re-find #"pkill|iptables" %) (throw (ex-info "SSH broke" {})) (running %))
    (fn [test _]
      (let [result #((juxt :value :error) (invoke test %1 %2))
            error  [:failed "SSH broke"]]
        (is (= [["n1"] error] (result :pause [[:leader "n3"]])))
        (is (= [["n1"] error] (result :kill [[:leader "n3"]])))
        (is (= [{:shape [:mute "n1"], :how :drop, :cut [["n1" "n2"] ["n1" "n3"]]} error]
               (result :start-partition {:cut [:mute [:leader "n3"]], :how :drop})))))))

(deftest harmless-damage-still-names-the-node-that-was-killed
  (with-nodes {} running
    (fn [test _]
      (with-redefs [disk/damage!    (constantly {:what "witness was truncated"})
                    gdb/start-once! (constantly :serves)]
        (let [op (invoke test :damage-disk {:node [:leader "n3"], :how [:cut 344]})]
          (is (= ["n1" :no-effect] [(:node (:value op)) (first (:error op))]))
          (is (= ["n1"] (gdb/nodes-where test :damaged?)))
          (is (empty? (gdb/nodes-where test :died?))))))))

(deftest serving-on-damaged-live-data-fails-the-run
  (with-nodes {} running
    (fn [test _]
      (with-redefs [disk/damage!    (constantly {:what "a bit was flipped", :live? true})
                    gdb/start-once! (constantly :serves)]
        (invoke test :damage-disk {:node "n2", :how [:flip 1]})
        (is (re-find #"serves although" (slurp (store/path test "deaths.edn"))))))))

(deftest no-data-is-destroyed-until-the-last-replacement-votes
  (with-nodes {} running
    (fn [test commands]
      (with-redefs [cluster/await-voters! (fn [& _] (throw (ex-info "n2 did not vote" {})))]
        (doseq [[f value] {:damage-disk {:node "n1", :how [:flip 1]}, :shrink ["n1"]}]
          (is (= [:skipped "n2 did not vote"] (:error (invoke test f value))))))
      (is (= [] @commands)))))

(deftest a-step-without-effect-says-so
  (with-nodes {} running
    (fn [test _]
      (invoke test :kill ["n2"])
      (doseq [[f value] {:kill ["n2"], :stop-partition nil, :stop-client-fault nil}]
        (is (= :no-effect (first (:error (invoke test f value)))) (str f)))
      (is (= [:pause nil] ((juxt :f :error) (invoke test :pause {:workers [0]})))))))

(deftest workers-are-killed-and-paused-with-their-node
  (with-nodes {} #(if (str/includes? % "ps -o stat") "T" (running %))
    (fn [test commands]
      (doseq [[f signal] [[:pause "STOP"] [:kill "KILL"]]]
        (is (nil? (:error (invoke test f ["n2"]))))
        (is (some #(re-find (re-pattern (str "gossip-restart.*pkill -" signal)) %) @commands))))))

(deftest test-flags-are-passed-only-for-a-fault-that-needs-them
  (let [start (fn [f faketime]
                (with-nodes {:schedule [{:f f}]} #(when (str/includes? % "ls /usr/lib") faketime)
                  (fn [test commands]
                    (gdb/set-state! test "n1" :up? false)
                    (c/with-node test "n1"
                      (db/setup! (:db test) test "n1")
                      (db/start! (:db test) test "n1"))
                    (first (filter #(str/includes? % "start-stop-daemon") @commands)))))]
    (is (not (re-find #"unsafe-testing|LD_PRELOAD" (start :kill "/lib.so"))))
    (is (re-find #"LD_PRELOAD=/lib.so.*--clock-control" (start :skew "/lib.so")))
    (is (not (re-find #"LD_PRELOAD" (start :skew ""))))))

(deftest a-death-is-recorded-once
  (with-nodes {} #(when (str/includes? % "start-stop-daemon") (throw (ex-info "no program" {})))
    (fn [test _]
      (dotimes [_ 3]
        (is (thrown-with-msg? Exception #"no program"
                              (c/with-node test "n1" (db/start! (:db test) test "n1")))))
      (is (= 1 (count (str/split-lines (slurp (store/path test "deaths.edn")))))))))

(deftest the-teardown-leaves-nothing-on-a-node
  (with-nodes {} running
    (fn [test commands]
      (c/with-node test "n1" (db/teardown! (:db test) test "n1"))
      (doseq [part ["iptables -w -X GOSSIP-JEPSEN" "tc qdisc del" "pkill -KILL -x gossip-worker"
                    "kill -KILL \\$pid"]]
        (testing part
          (is (some #(str/includes? (str/replace % #"\\+" "\\\\") part) @commands))))
      (is (str/includes? (peek @commands) "rm -rf /opt/gossip")))))

(deftest a-declared-restart-counts-only-with-a-new-process
  (doseq [[after reason] {"8" nil, "7" :no-effect, "" :no-effect}
          :let [pid  (atom "7")
                step {:name "own", :nodes ["n2"], :effects [:restarts-node]}]]
    (with-redefs [custom/package (constantly {:invoke (fn [_ _] (reset! pid after))})]
      (with-nodes {} (fn [_] @pid)
        (fn [test _]
          (is (= reason (first (:error (invoke test :custom step))))))))))

(deftest the-teardown-resets-only-a-kernel-clock-that-a-run-has-set
  (doseq [marked? [true false]]
    (with-nodes {} #(condp re-find %
                      #"test -e \S+kernel-clock" (when marked? "yes")
                      #"read -r up"              "1.0"
                      (running %))
      (fn [test commands]
        (c/with-node test "n1" (db/teardown! (:db test) test "n1"))
        (is (= marked? (str/includes? (str @commands) "date -s")))))))

(deftest no-server-starts-until-every-node-is-set-up
  (with-nodes {} (constantly nil)
    (fn [test commands]
      (let [starts (fn [] (count (filter #(str/includes? % "start-stop-daemon") @commands)))]
        (c/on-nodes test (partial db/setup! (:db test)))
        (is (= 0 (starts)))
        (db/setup-primary! (:db test) test "n1")
        (is (= 3 (starts)))))))

(defn- unreachable
  "Responds like running nodes, of which n2 has lost its SSH connection."
  [command]
  (when (= "n2" c/*host*)
    (throw (connections/failure "n2 is gone")))
  (running command))

(deftest a-step-that-loses-ssh-ends-the-run-and-blames-nobody
  (with-nodes {} unreachable
    (fn [test _]
      (doseq [[f value] {:pause ["n2"], :shrink ["n2"], :heal {:unmended nodes}}
              :let      [op (invoke test f value)]]
        (is (= {:value value, :error [:ssh-failed "n2 is gone"], :abort? true}
               (select-keys op [:value :error :abort? :unexplained?])))))))

(deftest an-unreachable-node-does-not-stop-the-cleanup-of-the-others
  (with-nodes {} unreachable
    (fn [test commands]
      (gdb/collect-logs! test)
      (c/on-nodes test (partial db/teardown! (:db test)))
      (is (= 2 (count (filter #(str/includes? % "rm -rf /opt/gossip ") @commands))))
      (is (empty? (gdb/nodes-where test :died?))))))

(deftest a-server-that-refuses-its-settings-has-not-died-but-one-that-crashes-has
  (doseq [[refusal died] {"gossip-worker: --advertise: invalid" [], "" ["n1"]}]
    (with-nodes {:nodes ["n1"]} #(when (str/includes? % "grep -m 1") refusal)
      (fn [test _]
        (gdb/set-state! test "n1" :up? false)
        (with-redefs [cluster/await-serving! (fn [& _] (throw (ex-info "did not serve" {})))]
          (let [problem (is (thrown? Exception (db/setup-primary! (:db test) test "n1")))]
            (is (= (empty? died) (error/usage-error? problem)))
            (gdb/collect-logs! test)
            (is (= died (gdb/nodes-where test :died?)))))))))

(deftest the-node-that-the-others-wait-for-is-named
  (with-redefs [cluster/statuses (constantly [{:node "n1"} {:node "n3"}])]
    (is (thrown-with-msg? Exception #"^n2 did not serve"
                          (cluster/await-serving! {:nodes nodes} nodes 0)))))
