(ns gossip-rs.remote-test
  (:require
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.remote :as remote]
   [jepsen.control.core :as core]))

(defn- hanging-session
  "Connects, and then never responds. It records each call in the atom `calls`."
  [calls]
  (let [hang #(do (swap! calls conj %) (Thread/sleep 60000))]
    (-> (reify core/Remote
          (connect [this _] (swap! calls conj :connect) this)
          (disconnect! [_])
          (execute! [_ _ _] (hang :execute))
          (upload! [_ _ _ _ _] (hang :upload))
          (download! [_ _ _ _ _] (hang :download)))
        (remote/with-timeouts {:connect 5000, :command 200, :transfer 200} {})
        (core/connect {:host "n1"}))))

(deftest a-timeout-names-the-node
  (doseq [[kind call] {:execute  #(core/execute! % {} {:cmd (str/join "\n" (range 500))})
                       :upload   #(core/upload! % {} ["a"] "/b" {})
                       :download #(core/download! % {} "/a" "b" {})}
          :let [calls (atom [])]]
    (is (thrown-with-msg? Exception #"^n1 did not respond within 200 ms: \S.{0,250}$"
                          (call (hanging-session calls))))
    (is (= [:connect kind :connect] @calls) "it reconnects, but does not retry")))

(deftest a-hung-command-or-a-bug-is-unexplained
  (let [hang (is (thrown? Exception (core/execute! (hanging-session (atom [])) {} {:cmd "c"})))]
    (is (not (remote/connection-error? hang)))
    (is (= [true true nil]
           (for [e [hang (NullPointerException.) (ex-info "there is no leader" {})]]
             (:unexplained? (remote/with-error {} :failed e)))))))

(defn- connect
  "Returns the number of attempts, or the exception."
  [slow-attempts]
  (let [attempts (atom 0)
        slow     (reify core/Remote
                   (connect [this _]
                     (when (<= (swap! attempts inc) slow-attempts)
                       (Thread/sleep 60000))
                     this))]
    (try
      (core/connect (remote/with-timeouts slow {:connect 500} {})
                    {:host "n1", :username "root"})
      @attempts
      (catch Exception e e))))

(deftest a-slow-connection-is-retried
  (is (= 3 (connect 2)))
  (let [^Throwable error (connect 99)]
    (is (= "no SSH connection to root@n1 in 3 attempts: timed out" (ex-message error)))
    (is (empty? (.getStackTrace error)))
    (is (remote/connection-error? error)))
  (is (not (remote/connection-error? (ex-info "n1 did not serve within 30 s" {})))))

(deftest a-failed-command-is-described-in-one-line
  (is (= "n1: no such file (exit 2)"
         (remote/error-message (ex-info "Command exited ..."
                                        {:type :jepsen.control/nonzero-exit
                                         :host "n1"
                                         :exit 2
                                         :cmd  "c"
                                         :err  "\nno such file\n"}))))
  (is (= "other" (remote/error-message (ex-info "other\nmore" {})))))

(defrecord SudoRemote [exit input conn-spec]
  core/Remote
  (connect [this spec]
    (assoc this :conn-spec spec))

  (execute! [_ _ action]
    (reset! input (:in action))
    (assoc action :exit exit)))

(deftest only-a-sudo-that-asks-gets-the-password
  (doseq [[exit user expected] [[1 "root" "secret\ndata"] [0 "root" "data"] [1 nil "data"]]
          :let [input   (atom nil)
                session (-> (->SudoRemote exit input nil)
                            (remote/->PasswordRemote (constantly "secret") nil)
                            (core/connect {}))
                action  (core/wrap-sudo {:sudo user} {:cmd "cat", :in "data"})
                result  (core/execute! session {} action)]]
    (is (= expected @input))
    (is (not (str/includes? (pr-str result (:conn-spec (:remote session))) "secret")))))
