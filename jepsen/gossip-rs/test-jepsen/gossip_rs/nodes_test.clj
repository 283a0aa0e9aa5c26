(ns gossip-rs.nodes-test
  "What is said to nodes, by connections that only take it down or never answer."
  (:require [clojure.string :as str]
            [clojure.test :refer [deftest is testing]]
            [gossip-rs.db :as gdb]
            [gossip-rs.nemesis :as gnemesis]
            [gossip-rs.remote :as remote]
            [jepsen.control :as c]
            [jepsen.control.core :as core]
            [jepsen.control.util :as cu]
            [jepsen.db :as db]
            [jepsen.nemesis :as nemesis]))

(defn- mute
  "A remote that takes connections, and leaves what it is asked unanswered until it is interrupted."
  [asked]
  (let [hang #(do (swap! asked conj %) (Thread/sleep 60000))]
    (reify core/Remote
      (connect [this _] (swap! asked conj :connect) this)
      (disconnect! [_])
      (execute! [_ _ _] (hang :execute))
      (upload! [_ _ _ _ _] (hang :upload))
      (download! [_ _ _ _ _] (hang :download)))))

(defn- session [asked] (core/connect (remote/bounded (mute asked) {:connect 200, :command 200, :transfer 200} {}) {:host "n1"}))

(deftest what-is-not-answered-ends-and-says-who-was-asked
  (doseq [[kind f] {:execute  #(core/execute! % {} {:cmd (str "sleep\n" (str/join (repeat 500 "9")))})
                    :upload   #(core/upload! % {} ["a"] "/b" {})
                    :download #(core/download! % {} "/a" "b" {})}]
    (let [asked (atom []), session (session asked)]
      (is (thrown-with-msg? Exception #"^n1 did not answer within 200 ms: \S.{0,250}$" (f session)))
      (is (= [:connect kind :connect] @asked) "it is asked once, and connected anew")))
  (testing "a step of the nemesis is then noted as not done"
    (let [test {:nodes ["n1"], :sessions {"n1" (session (atom []))}, :db (gdb/->DB), :cluster (atom {}), :lease-ms 2000}
          op   (nemesis/invoke! (gnemesis/->Nemesis) test {:process :nemesis, :type :info, :f :resume, :value nil})]
      (is (= :failed (first (:error op))))
      (is (re-find #"^n1 did not answer within 200 ms: .*pkill -CONT" (second (:error op)))))))

(deftest a-slow-connection-is-retried-and-its-final-error-is-one-line
  (let [connect (fn [slow-attempts]
                  (let [attempts (atom 0)
                        slow     (reify core/Remote
                                   (connect [this _]
                                     (when (<= (swap! attempts inc) slow-attempts)
                                       (Thread/sleep 60000))
                                     this))]
                    (try (core/connect (remote/bounded slow {:connect 500} {}) {:host "n1", :username "root"})
                         @attempts
                         (catch Exception e e))))
        error   (connect 99)]
    (is (= 3 (connect 2)))
    (is (= "no SSH connection to root@n1 in 3 attempts: timed out" (ex-message error)))
    (is (empty? (.getStackTrace ^Throwable error)))
    (is (remote/connection-error? error))
    (is (not (remote/connection-error? (ex-info "n1 did not serve within 30 s" {}))))))

(deftest errors-of-ssh-are-told-in-words
  (is (= "n1: no such file (exit 2)"
         (remote/in-words (ex-info "Command exited ..." {:type :jepsen.control/nonzero-exit, :host "n1", :exit 2, :cmd "c", :err "\nno such file\n"}))))
  (is (= "other" (remote/in-words (ex-info "other" {})))))

(deftest nothing-of-a-run-is-left-on-a-node
  (let [said (atom [])]
    (with-redefs [c/exec (fn [& words] (swap! said conj (str/join " " (map #(if (keyword? %) (name %) %) words))) "no")]
      (db/teardown! (gdb/->DB) {:cluster (atom {})} "n1"))
    (let [parts ["iptables -F" "pkill -KILL -x gossip-worker" "pkill -KILL -f 'gossip-scan" "rm -rf /opt/gossip"]]
      (is (= parts (for [part parts, line @said, :when (str/includes? line part)] part))))))

(deftest a-node-that-ended-by-itself-is-noted-once
  (let [noted (atom 0), test {:cluster (atom {"n1" {:up? true}}), :nodes ["n1"]}]
    (with-redefs [gdb/note-death!  (fn [_ _] (swap! noted inc))
                  c/exec           (constantly "no")
                  cu/start-daemon! (fn [& _] (throw (ex-info "no program" {})))]
      (dotimes [_ 3] (is (thrown-with-msg? Exception #"no program" (db/start! (gdb/->DB) test "n1")))))
    (is (= 1 @noted))))
