(ns gossip-rs.remote
  "SSH with a timeout on every call. Without one, a machine that has stopped
  responding would block the run forever.

  A command that times out may have run, so it is not retried. Its connection is
  replaced. Opening a connection is always safe to retry."
  (:require
   [clojure.string :as str]
   [gossip-rs.error :as error]
   [jepsen.control.core :as core]
   [jepsen.control.retry :as retry]
   [jepsen.control.scp :as scp]
   [jepsen.control.sshj :as sshj]
   [jepsen.util :as util])
  (:import
   (java.util.concurrent.locks ReentrantReadWriteLock)
   (net.schmizz.sshj.userauth UserAuthException)))

(def ^:private default-timeouts
  "In milliseconds. Each further attempt to connect gets that much more time."
  {:connect 10000, :command 45000, :transfer 300000})

(def ^:private connect-attempts 3)

(defn- abbreviate
  [text]
  (let [line (str/replace (str text) #"\s+" " ")]
    (subs line 0 (min 200 (count line)))))

(def ^:private ^ReentrantReadWriteLock calls-lock
  (ReentrantReadWriteLock. true))

(def ^:dynamic ^:private *took-over?* false)

(defn take-over!
  "Waits for the calls in progress, blocks all others forever, and calls `f`."
  [f]
  (.lock (.writeLock calls-lock))
  (binding [*took-over?* true]
    (f)))

(defn- unless-blocked
  [f]
  (if *took-over?*
    (f)
    (let [lock (doto (.readLock calls-lock) .lock)]
      (try
        (f)
        (finally
          (.unlock lock))))))

(defn- with-timeout
  [host ms description f]
  (let [result (unless-blocked #(util/timeout ms ::timed-out (f)))]
    (if (= ::timed-out result)
      (throw (error/brief (str host " did not respond within " ms " ms: " (abbreviate description))
                          {:type ::timeout, :node host}))
      result)))

(defn- connect
  [{:keys [remote timeouts addresses]} {:keys [host username], :as spec}]
  (loop [attempt 1]
    (let [spec   (assoc spec :host (get addresses host host))
          result (try
                   (with-timeout host (* attempt (:connect timeouts)) "SSH"
                     #(core/connect remote spec))
                   (catch clojure.lang.ExceptionInfo e e))]
      (cond
        (not (instance? Throwable result))
        result

        (and (< attempt connect-attempts)
             (not-any? #(instance? UserAuthException %) (error/causes result)))
        (do (Thread/sleep 200)
            (recur (inc attempt)))

        :else
        (throw (error/brief
                 (str "no SSH connection to " username "@" host
                      (when (< 1 attempt) (str " in " attempt " attempts")) ": "
                      (if (= ::timeout (:type (ex-data result)))
                        "timed out"
                        (abbreviate (ex-message (util/ex-root-cause result)))))
                 {:type ::no-connection, :node host}))))))

(defrecord TimeoutRemote [remote timeouts addresses host]
  core/Remote
  (connect [this spec]
    (assoc this :host (:host spec), :remote (connect this spec)))

  (disconnect! [_]
    (with-timeout host (:connect timeouts) "closing SSH"
      #(core/disconnect! remote)))

  (execute! [_ context action]
    (with-timeout host (:command timeouts) (:cmd action)
      #(core/execute! remote context action)))

  (upload! [_ context local-paths remote-path more]
    (with-timeout host (:transfer timeouts) (str "upload of " remote-path)
      #(core/upload! remote context local-paths remote-path more)))

  (download! [_ context remote-paths local-path more]
    (with-timeout host (:transfer timeouts) (str "download of " remote-paths)
      #(core/download! remote context remote-paths local-path more))))

(defn with-timeouts
  "Wraps a remote. Jepsen's retries go outside the timeouts, because they replace
  a failed connection. `addresses` maps node names to addresses."
  [remote timeouts addresses]
  (retry/remote (->TimeoutRemote remote timeouts addresses nil)))

(defn- sudo-needs-password?
  [session]
  (not= 0 (:exit (core/execute! session {} {:cmd "sudo -k -n true"}))))

;; Jepsen's :sudo-password would be stored with the test and printed in exceptions,
;; and its uploads omit it. `password` is a function that returns the password.
(defrecord PasswordRemote [remote password needed?]
  core/Remote
  (connect [this spec]
    (let [session (-> (core/connect remote (assoc spec :password (password)))
                      (update :conn-spec dissoc :password))]
      ;; If sudo did not read the password, the command would.
      (assoc this :remote session, :needed? (sudo-needs-password? session))))

  (disconnect! [_]
    (core/disconnect! remote))

  (execute! [_ context {:keys [cmd in], :as action}]
    (if (and needed? (str/starts-with? cmd "sudo -k -S "))
      (-> (core/execute! remote context (assoc action :in (str (password) "\n" in)))
          (assoc :in in))
      (core/execute! remote context action))))

(def upload-dir
  "Replaces the folder for uploads in progress that all Jepsen suites share."
  "/tmp/gossip-jepsen-uploads")

(alter-var-root #'scp/tmp-dir (constantly upload-dir))

(defn ssh
  [addresses password]
  (-> (:remote (sshj/remote))
      (update :cmd-remote ->PasswordRemote password nil)
      (with-timeouts default-timeouts addresses)))

(defn error-message
  "An exception's message in one line. Jepsen's own contain the whole command."
  [e]
  (let [{:keys [type host exit err cmd]} (ex-data e)]
    (case type
      :jepsen.control/ssh-failed
      (str "SSH to " host " failed: " (ex-message (util/ex-root-cause e)))

      :jepsen.control/nonzero-exit
      (str host ": "
           (or (last (remove str/blank? (str/split-lines (str err))))
               (str/replace (abbreviate cmd) #"^sudo .*? bash -c \"cd [^;]*; *" ""))
           " (exit " exit ")")

      (first (str/split-lines (or (ex-message e) (str e)))))))

(defn connection-error?
  "Whether an exception is a failure of SSH, which says nothing about the service.
  A command that times out is none, because the service may have made it hang."
  [e]
  (->> (error/causes e)
       (some (comp #{::no-connection :jepsen.control/ssh-failed} :type ex-data))
       boolean))

(defn with-error
  "Adds an exception to an operation. Faults explain most failures, but not a command
  that hangs, or an exception that is no ex-info. With those, the run cannot pass."
  [op reason e]
  (let [{:keys [type exit], :as data} (ex-data e)
        exit-code-of-timeout          124]
    (cond-> (assoc op :error [reason (error-message e)])
      (or (nil? data) (= ::timeout type) (= exit-code-of-timeout exit))
      (assoc :unexplained? true))))
