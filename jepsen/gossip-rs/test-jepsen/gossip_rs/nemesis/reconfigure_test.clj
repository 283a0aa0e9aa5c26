(ns gossip-rs.nemesis.reconfigure-test
  (:require
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.gossipctl :as gossipctl]
   [gossip-rs.nemesis-test :refer [invoke with-nodes]]
   [gossip-rs.nemesis.reconfigure :as reconfigure]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.verify :as verify]
   [jepsen.control :as c]
   [jepsen.db :as db]))

(defn- start-action
  [[line node]]
  (let [flags (re-seq #"--peers \S+\d|--join" line)]
    (str/join " " (list* "start" node flags))))

(defn- action
  "Summarizes a command, such as \"start n2 --join\". Returns nil for unrelated commands."
  [command]
  (condp re-find command
    #"^gossipctl (.*)"                  :>> second
    #"start-stop-daemon.*--id (\S+).*"  :>> start-action
    #"setsid bash"                      "start once"
    #"rm -rf /opt/gossip/disk"          "wipe"
    #"-A GOSSIP-JEPSEN-WIPED"           "cut"
    nil))

(defn- with-cluster
  "Calls `f` with a test that n1 has founded. It also gets a function that returns
  the actions since its last call, and an atom with the exit code of `gossipctl`."
  [f]
  (with-nodes {:schedule [{:f :add-node}]} (constantly nil)
    (fn [test commands]
      (let [exit    (atom 0)
            actions #(dedupe (keep action (first (reset-vals! commands []))))
            command (fn [_ _ [_ _ verb node]]
                      (swap! commands conj (str "gossipctl " verb " " node))
                      {:exit @exit, :output "refused"})]
        (with-redefs [gossipctl/run-to-end! command
                      gdb/check-alive!      (constantly nil)
                      step/timeout-s        (constantly 0)
                      cluster/init!         (constantly nil)
                      cluster/serves?       (constantly false)
                      cluster/node-id       (constantly 1)
                      cluster/await-voters! (fn [_ nodes _] (zipmap nodes (repeat 1)))]
          (run! #(gdb/set-state! test % :up? false) (:nodes test))
          (c/on-nodes test (partial db/setup! (:db test)))
          (reset! commands [])
          (db/setup-primary! (:db test) test "n1")
          (f test actions exit))))))

(defn- with-three-members
  [f]
  (with-cluster (fn [test actions exit]
                  (invoke test :add-node {:size 3, :first "n2"})
                  (actions)
                  (f test actions exit))))

(defn- outcome
  [test f value]
  (let [op (invoke test f value)]
    [(:value op) (first (:error op))]))

(deftest only-a-planned-reconfiguration-has-a-lone-founder
  (let [opts #(let [nodes ["a" "b" "c"]]
                (assoc (verify/plan {:nodes nodes, :nemesis %}) :nodes nodes))]
    (is (= ["b" "c"] (:value (reconfigure/founding-op (opts "reconfigure,kill")))))
    (is (nil? (reconfigure/founding-op (opts "membership"))))))

(deftest the-wiped-founder-gets-join-only-with-its-replacement
  (with-cluster
    (fn [test actions _]
      (is (= ["start n1 --peers n1=n1:7000"] (actions)))
      (is (= [["n3" "n2"] nil] (outcome test :add-node {:size 3, :first "n3"})))
      (is (= ["add n3" "start n3 --join" "add n2" "start n2 --join"] (actions)))
      (is (= [[] :no-effect] (outcome test :add-node {:size 3, :first "n3"})))
      (invoke test :wipe-node {:first "n1", :start :isolated})
      (is (= ["wipe" "cut" "start n1 --peers n1=n1:7000"] (actions)))
      (invoke test :replace-node nil)
      (is (= ["replace n1" "start n1 --join"] (actions))))))

(deftest a-removed-founder-returns-without-peers
  (with-three-members
    (fn [test actions _]
      (is (= [["n1" "n2"] nil] (outcome test :remove-node {:size 1, :first [:leader "n3"]})))
      (invoke test :add-node {:size 2, :first "n1"})
      (is (= ["remove n1" "wipe" "remove n2" "wipe" "add n1" "start n1 --join"] (actions))))))

(deftest a-wiped-node-starts-before-or-after-its-replacement
  (doseq [[start before] {:after-replace ["wipe"], :connected ["wipe" "start once"]}]
    (with-three-members
      (fn [test actions _]
        (invoke test :wipe-node {:first "n2", :start start})
        (is (= before (actions)))
        (is (= [["n2"] nil] (outcome test :replace-node nil)))
        (is (= ["replace n2" "start n2 --join"] (actions)))))))

(deftest a-replacement-that-took-effect-is-not-repeated
  (with-three-members
    (fn [test actions _]
      (invoke test :wipe-node {:first "n2", :start :after-replace})
      (with-redefs [cluster/node-id (constantly 4)]
        (invoke test :replace-node nil))
      (is (= ["wipe" "start n2 --join"] (actions))))))

(deftest no-disk-is-wiped-unless-the-other-voters-are-a-majority
  (with-three-members
    (fn [test actions _]
      (let [wipe #(second (outcome test :wipe-node {:first "n2", :start :deaf}))]
        (with-redefs [cluster/await-voters! (fn [& _] (throw (ex-info "n3 did not vote" {})))]
          (is (= :skipped (wipe))))
        (invoke test :remove-node {:size 2, :first "n3"})
        (actions)
        (is (= :skipped (wipe)))
        (is (empty? (actions)))))))

(deftest a-failed-change-blocks-others-until-it-is-repeated
  (with-three-members
    (fn [test actions exit]
      (reset! exit 1)
      (is (= [["n2"] :refused] (outcome test :remove-node {:size 2, :first "n2"})))
      (reset! exit 0)
      (is (= [[] :skipped] (outcome test :add-node {:size 3, :first "n2"})))
      (is (= :skipped (second (outcome test :wipe-node {:first "n1", :start :deaf}))))
      (is (= ["remove n2"] (actions)))
      (is (= [["n2"] nil] (outcome test :remove-node {:size 2, :first "n3"}))))))

(deftest another-fault-hits-at-least-one-member
  (with-cluster
    (fn [test _ _]
      (is (= [["n1"] nil] (outcome test :kill ["n2"])))
      (let [aim (partial reconfigure/aim-at-member test :start-partition)]
        (is (= {:cut [:halves ["n1" "n3"]]} (aim {:cut [:halves ["n2" "n3"]]})))
        (is (= {:cut [:halves ["n2" "n1"]]} (aim {:cut [:halves ["n2" "n1"]]})))))))

(deftest healing-finishes-the-open-change-and-adds-all-nodes
  (with-three-members
    (fn [test actions exit]
      (invoke test :remove-node {:size 2, :first "n3"})
      (reset! exit 1)
      (invoke test :remove-node {:size 1, :first "n2"})
      (reset! exit 0)
      (actions)
      ((:heal-cluster (reconfigure/package test)) test 0)
      (is (= ["remove n2" "wipe" "add n2" "start n2 --join" "add n3" "start n3 --join"] (actions)))
      (is (empty? (gdb/nodes-where test :out?))))))
