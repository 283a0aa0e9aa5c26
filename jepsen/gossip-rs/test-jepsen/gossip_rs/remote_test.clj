(ns gossip-rs.remote-test
  "Uses the real ssh and sshd, connected by a pipe. Only sudo is a substitute."
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.hosts :as hosts]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c]
   [jepsen.util :as util]))

(def ^:private sudo-scripts
  {:asks   "[ $2 = -S ] && read -r word && [ $word = swordfish ] && shift 4 && exec \"$@\""
   :trusts "[ $2 = -n ] || { shift 4 && exec \"$@\"; }"})

(defn- configure!
  "Writes the configuration of both sides. Each connection adds a line to `logins`."
  [folder sudo]
  (let [write! #(spit (io/file folder %1) (str/replace (str/join "\n" %2) "DIR" (str folder)))]
    (shell/sh "ssh-keygen" "-t" "ed25519" "-N" "" "-f" (str folder "/key"))
    (write! "sudo" ["#!/bin/sh" (sudo-scripts sudo)])
    (.setExecutable (io/file folder "sudo") true)
    (write! "server" ["HostKey DIR/key" "AuthorizedKeysFile DIR/key.pub" "StrictModes no"
                      "AuthenticationMethods publickey" "SetEnv PATH=DIR:/usr/bin:/bin"])
    (write! "client" ["IdentityFile DIR/key" "UserKnownHostsFile /dev/null" "RequestTTY force"
                      "Host alias" "HostName 127.0.0.9" "User admin"
                      "Host silent" "ProxyCommand sh -c 'echo >>DIR/logins; cat >/dev/null; :'"
                      "Host *"
                      (str "ProxyCommand sh -c 'echo >>DIR/logins; "
                           "exec /usr/sbin/sshd -i -f DIR/server'")])))

(defn- with-server
  "Calls `f` with a folder. `options` are those of the command line, and the kind of :sudo."
  [options f]
  (fixtures/with-folder
    (fn [folder]
      (configure! folder (:sudo options :trusts))
      (with-redefs [hosts/destination #(vector "-F" (str folder "/client") %)]
        (let [options (assoc options :username (System/getProperty "user.name"))]
          (c/with-remote (remote/->SSH (partial hosts/login options) (constantly "swordfish"))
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
      (is (= "root" (:user (hosts/login {} "n1")))))))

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

(deftest a-failed-command-is-described-in-one-line
  (is (= "n1: no such file (exit 2)"
         (remote/error-message (ex-info "Command exited ..."
                                        {:type :jepsen.control/nonzero-exit
                                         :host "n1"
                                         :exit 2
                                         :cmd  "c"
                                         :err  "\nno such file\n"}))))
  (is (= "other" (remote/error-message (ex-info "other\nmore" {})))))
