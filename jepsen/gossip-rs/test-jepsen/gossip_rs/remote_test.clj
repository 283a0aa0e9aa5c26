(ns gossip-rs.remote-test
  "Uses the real ssh and sshd, connected by a pipe. Only sudo is a substitute."
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.client :as client]
   [gossip-rs.error :as error]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.node :as node]
   [gossip-rs.os :as os]
   [gossip-rs.remote :as remote]
   [jepsen.client :as jclient]
   [jepsen.control :as c]
   [jepsen.util :as util]))

(def ^:private sudo-scripts
  {:asks   "[ $2 = -S ] && read -r word && [ $word = swordfish ] && shift 4 && exec \"$@\""
   :trusts "[ $2 = -n ] || { shift 4 && exec \"$@\"; }"})

(defn- configure!
  "Writes the configuration of both sides. Each connection adds a line to `logins`."
  [folder {:keys [sudo settings], :or {sudo :trusts}}]
  (let [write! #(spit (io/file folder %1) (str/replace (str/join "\n" %2) "DIR" (str folder)))]
    (shell/sh "ssh-keygen" "-t" "ed25519" "-N" "" "-f" (str folder "/key"))
    (write! "sudo" ["#!/bin/sh" (sudo-scripts sudo)])
    (.setExecutable (io/file folder "sudo") true)
    (write! "server" (into ["HostKey DIR/key" "AuthorizedKeysFile DIR/key.pub" "StrictModes no"
                            "AuthenticationMethods publickey"
                            "SetEnv PATH=DIR:/usr/bin:/bin HOME=DIR"]
                           settings))
    (write! "client" ["IdentityFile DIR/key" "UserKnownHostsFile /dev/null" "RequestTTY force"
                      "Host !unknown *" "StrictHostKeyChecking no"
                      "Host alias" "HostName 127.0.0.9" "User admin"
                      "Host silent" "ProxyCommand sh -c 'echo >>DIR/logins; cat >/dev/null; :'"
                      "Host *"
                      (str "ProxyCommand sh -c 'echo >>DIR/logins; [ ! -e DIR/down ] && "
                           "exec /usr/sbin/sshd -i -f DIR/server'")])))

(defn- with-server
  "Calls `f` with a folder. `options` are those of the command line, the kind of :sudo,
  the server's :settings, and the :hooks of the Remote."
  [options f]
  (fixtures/with-folder
    (fn [folder]
      (configure! folder options)
      (with-redefs [hosts/destination #(vector "-F" (str folder "/client") %)]
        (let [options (assoc options :username (System/getProperty "user.name"))]
          (c/with-remote (merge (remote/->SSH (partial hosts/login options)
                                              (constantly "swordfish"))
                                (:hooks options))
            (f folder)))))))

(defn- logins
  [folder]
  (count (slurp (io/file folder "logins"))))

(defn- connection-process
  ^Process []
  (:process @(:connection c/*session*)))

(deftest an-alias-supplies-the-address-and-the-user
  (with-server {}
    (fn [_]
      (is (= "127.0.0.9" (hosts/address "alias")))
      (is (= "admin" (:user (hosts/login {} "alias"))))
      (is (= "other" (:user (hosts/login {:username "other"} "alias"))))
      (is (= "root" (:user (hosts/login {} "n1"))))
      (is (= "127.0.0.9" (hosts/address "me@alias")))
      (is (= "me" (:user (hosts/login {:username "other"} "me@alias")))))))

(deftest commands-and-files-share-one-connection-and-never-get-the-password
  (doseq [sudo (keys sudo-scripts)]
    (with-server {:sudo sudo}
      (fn [folder]
        (let [[original uploaded downloaded] (map #(str folder "/" %) ["a" "b $c" "d"])
              numbers                        (map str (range 20))]
          (io/copy (byte-array (range 300000)) (io/file original))
          (c/on "n1"
                (c/sudo :admin (c/upload original uploaded))
                (c/download uploaded downloaded)
                (is (zero? (:exit (shell/sh "cmp" original downloaded))))
                (is (thrown? Exception (c/download (str folder "/missing") downloaded)))
                (is (= numbers (util/real-pmap #(c/exec :echo %) numbers)))
                (is (= 255 (:exit (c/ssh* {:cmd "exit 255"}))))
                (let [result (c/sudo :admin (c/ssh* (c/wrap-sudo {:cmd "cat", :in "data"})))]
                  (is (= "data" (:out result)))
                  (is (not (str/includes? (pr-str result c/*session*) "swordfish")))))
          (is (= 1 (logins folder))))))))

(deftest folders-are-copied-to-a-new-path-or-into-an-existing-folder
  (with-server {:sudo :asks}
    (fn [folder]
      (let [path #(str folder "/" %)]
        (.mkdirs (io/file (path "tree/a $b/empty")))
        (spit (path "tree/a $b/it's [1]") "nested")
        (spit (path "tree/o'clock|x") "quoted")
        (spit (path "tree/program") "")
        (.setExecutable (io/file (path "tree/program")) true)

        (c/on "n1"
              (doseq [[copy! target] {c/upload                          (path "up")
                                      #(c/sudo :admin (c/upload %1 %2)) (path "sudo-up")
                                      c/download                        (path "down")}
                      expected       [target (str target "/tree")]]
                (copy! (path "tree") target)
                (is (zero? (:exit (shell/sh "diff" "-r" (path "tree") expected))) expected)
                (is (thrown? Exception (copy! (path "missing") target))))
              (c/download [(path "*.pub") (path "server")] (path "down")))

        (is (.canExecute (io/file (path "up/program"))))
        (doseq [name ["key.pub" "server"]]
          (is (= (slurp (path name)) (slurp (io/file (path "down") name)))))))))

(deftest a-connection-ends-with-its-input-and-is-then-replaced
  (with-server {}
    (fn [folder]
      (c/on "n1"
            (.close (.getOutputStream (connection-process)))
            (.waitFor (connection-process))
            (is (= ["a" "b"] (util/real-pmap #(c/exec :echo %) ["a" "b"]))))
      (is (= 2 (logins folder))))))

(defn- await!
  [condition]
  (util/await-fn #(or (condition) (throw (ex-info "not yet" {})))
                 {:retry-interval 20, :timeout 60000}))

(defn- drop-connection!
  []
  (.waitFor (.destroyForcibly (connection-process))))

(defn- drop-during
  "Calls `f` with a script, and drops the connection during that script's first run.
  Returns the result or the exception, and how often the script ran. The script outlives
  its connection, so it also ends when the folder is deleted."
  [folder f]
  (let [runs   (io/file folder (str (random-uuid)))
        script (str "echo >>" runs "; "
                    "while [ -e " runs " ] && [ ! -e " runs ".dropped ]; do sleep 0.05; done; "
                    "echo end")
        result (future (try (f script) (catch Exception e e)))]
    (await! #(.exists runs))
    (drop-connection!)
    (spit (str runs ".dropped") "")
    [@result (count (slurp runs))]))

(deftest only-a-repeatable-command-runs-again-after-a-lost-connection
  (let [losses (atom [])]
    (with-server {:hooks {:on-loss #(swap! losses conj %)}}
      (fn [folder]
        (c/on "n1"
              (let [[failure runs] (drop-during folder c/exec*)]
                (is (= 1 runs))
                (is (remote/connection-error? failure))
                (is (re-find #"n1 was lost during a command, which may have run: echo"
                             (ex-message failure))))
              (is (= ["end" 2] (drop-during folder #(remote/repeatable (c/exec* %))))))
        (is (= ["n1" "n1"] @losses))))))

(deftest a-program-runs-once-and-its-result-survives-a-lost-connection
  (with-server {}
    (fn [folder]
      (io/copy (io/file "/bin/sh") (io/file folder "sh"))
      (.setExecutable (io/file folder "sh") true)
      (with-redefs [node/dir (str folder)]
        (let [run #(node/run-program {} ["sh" "-c" %])]
          (c/on "n1"
                (is (= ["end" 1] (drop-during folder run)))
                (is (= "n1: no (exit 3)"
                       (remote/error-of "failing" #(run "echo no >&2; exit 3"))))))))))

(deftest an-operation-that-may-have-run-is-unknown-and-ends-the-run-unless-it-is-optional
  (with-server {}
    (fn [folder]
      (c/on "n1"
            (doseq [handler   [(node/handler #(c/exec* (:script %2)))
                               #(c/exec* (:script (:value %2)))]
                    optional? [true false]
                    :let      [client (client/client {:f handler})
                               op     {:f :f, :optional? optional?}
                               invoke #(jclient/invoke! client {} (assoc op :value {:script %}))
                               [done] (drop-during folder invoke)]]
              (is (= [:info :ssh-failed] [(:type done) (first (:error done))]))
              (is (nil? (:unexplained? done)))
              (is (= (not optional?) (:abort? done false))))))))

(deftest commands-wait-for-a-node-only-for-a-while-and-work-once-it-is-back
  (with-server {}
    (fn [folder]
      (with-redefs [remote/timeouts (assoc remote/timeouts :reconnect 100)]
        (c/on "n1"
              (spit (io/file folder "down") "")
              (drop-connection!)
              (is (remote/connection-error?
                    (is (thrown-with-msg? Exception #"no SSH connection" (c/exec :true)))))
              (io/delete-file (io/file folder "down"))
              (await! #(= "back" (c/exec :echo "back"))))))))

(defn- reserved?
  [folder]
  (pos? (:exit (shell/sh "flock" "-n" (str folder) "true"))))

(defn- with-reservation
  [f]
  (with-server {:hooks {:on-login (os/reservation {:nodes ["n1"]})}}
    (fn [folder]
      (with-redefs [node/dir (str folder "/gossip")]
        (c/on "n1" (f folder))))))

(deftest an-idle-node-is-reserved-again-and-released-at-the-end
  (with-reservation
    (fn [folder]
      (let [first-process (connection-process)]
        (is (reserved? folder))
        (drop-connection!)
        (await! #(not= first-process (connection-process)))
        ;; By now, the first holder would have ended.
        (Thread/sleep 1000)
        (is (reserved? folder))
        (c/disconnect c/*session*)
        (await! #(not (reserved? folder)))))))

(deftest a-run-takes-over-from-its-own-stale-connection-but-not-from-another-run
  (with-reservation
    (fn [_]
      (is (= "own" (c/on "n1"
                         (is (thrown-with-msg?
                               Exception #"another run is using n1"
                               (c/with-remote (assoc c/*remote*
                                                     :on-login (os/reservation {:nodes ["n1"]}))
                                 (c/session "n1"))))
                         (c/exec :echo "own")))))))

(deftest no-command-runs-on-a-node-that-another-run-has-taken
  (with-reservation
    (fn [folder]
      (spit (io/file folder "down") "")
      (drop-connection!)
      (let [other (.start (ProcessBuilder. ["flock" (str folder) "sh" "-c" "echo; cat"]))]
        (.read (.getInputStream other))
        (io/delete-file (io/file folder "down"))
        (let [failure (is (thrown-with-msg? Exception #"another run is using n1" (c/exec :true)))]
          (is (remote/connection-error? failure))
          (is (error/usage-error? failure)))
        (.close (.getOutputStream other))))))

(deftest commands-run-at-once-however-few-sessions-a-connection-has
  (doseq [limit [1 2]
          :let  [losses (atom [])]]
    (with-server {:settings [(str "MaxSessions " limit)]
                  :hooks    {:on-loss #(swap! losses conj %)}}
      (fn [folder]
        (let [arrivals (io/file folder "arrivals")
              meet     #(c/exec* "echo >>" arrivals "; until [ $(wc -l <" arrivals ") -ge 4 ];"
                                 "do sleep 0.05; done; echo" %)]
          (c/on "n1"
                (is (= ["0" "1" "2" "3"] (util/real-pmap (bound-fn* meet) (range 4)))))
          (is (= 4 (count (slurp arrivals))))
          (is (empty? @losses)))))))

(deftest a-server-that-runs-no-command-is-named
  (doseq [[setting message] {"MaxSessions 0"                #"Check its MaxSessions"
                             "ForceCommand echo Use ubuntu" #"login shell on n1.*Use ubuntu"}]
    (with-server {:settings [setting]}
      (fn [_]
        (with-redefs [remote/timeouts (assoc remote/timeouts :command 3000)]
          (is (thrown-with-msg? Exception message (c/session "n1"))))))))

(deftest what-a-login-shell-prints-is-no-output
  (doseq [profile ["echo Welcome; echo Warning >&2"
                   "printf 'no newline'; printf 'none here' >&2"
                   "trap 'printf bye; printf bye >&2' EXIT"
                   "seq 50000; seq 50000 >&2; set -x"
                   "for i in $(seq 30); do printf tick; sleep 0.01; done &"
                   "exec 2>&1; echo Warning >&2"
                   "echo Welcome; export BASH_ENV=~/.bashrc"]]
    (with-server {:settings [(str "ForceCommand . DIR/.bashrc; "
                                  "bash -c \"$SSH_ORIGINAL_COMMAND\"; echo logout; exit 7")]}
      (fn [folder]
        (let [[original copy] (map #(io/file folder %) ["original" "copy"])]
          (spit (io/file folder ".bashrc") profile)
          (io/copy (byte-array (range 100000)) original)
          (c/on "n1"
                (is (= {:exit 3, :out "out", :err "err"}
                       (-> (c/ssh* {:cmd "bash -c 'printf out; sleep 0.1; printf err >&2; exit 3'"})
                           (select-keys [:exit :out :err])))
                    profile)
                (is (= "" (node/sh "true")) profile)
                (c/download (str original) (str copy)))
          (is (zero? (:exit (shell/sh "cmp" (str original) (str copy)))) profile))))))

(deftest a-problem-of-the-setup-has-no-stack-trace
  (with-server {}
    (fn [_]
      (c/on "n1"
            (let [^Exception problem (is (thrown-with-msg?
                                           Exception #"^n1: full \(exit 1\)$"
                                           (remote/without-trace
                                             #(c/exec* "echo full >&2; false"))))]
              (is (empty? (.getStackTrace problem)))
              (is (nil? (ex-cause problem))))))))

(deftest a-hung-command-names-its-node-and-is-unexplained-like-a-bug
  (with-server {}
    (fn [_]
      (c/on "n1"
            (let [hang (with-redefs [remote/timeouts {:command 200}]
                         (is (thrown-with-msg? Exception #"^n1 did not respond within 200 ms"
                                               (c/exec* "while echo; do sleep 1; done"))))]
              (is (not (remote/connection-error? hang)))
              (is (= [true true nil]
                     (for [e [hang (NullPointerException.) (ex-info "there is no leader" {})]]
                       (:unexplained? (remote/with-error {} :failed e)))))
              (is (= "next" (c/exec :echo "next"))))))))

(deftest a-login-times-out-and-a-refused-one-is-not-retried
  (with-server {:strict-host-key-checking true}
    (fn [folder]
      (is (thrown-with-msg? Exception #"@n1: .*host key" (c/session "n1")))
      (is (= 1 (logins folder)))
      (with-redefs [remote/timeouts {:connect 100}]
        (is (remote/connection-error?
              (is (thrown-with-msg? Exception #"@silent: timed out" (c/session "silent")))))))))

(deftest the-users-configuration-decides-about-a-host-key
  (with-server {}
    (fn [_]
      (is (thrown-with-msg? Exception #"@unknown: its host key is unknown"
                            (c/session "unknown"))))))

(deftest a-failed-command-is-described-in-one-line
  (is (= "n1: no such file (exit 2)"
         (remote/error-message (ex-info "Command exited ..."
                                        {:type :jepsen.control/nonzero-exit
                                         :host "n1"
                                         :exit 2
                                         :cmd  "c"
                                         :err  "\nno such file\n"}))))
  (is (= "other" (remote/error-message (ex-info "other\nmore" {})))))
