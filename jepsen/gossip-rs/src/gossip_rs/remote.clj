(ns gossip-rs.remote
  "Jepsen's Remote on the system's `ssh`. Every call has a timeout. A command runs at
  most once, unless it is declared `repeatable`. Transfers of files always are."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.tools.logging :refer [info warn]]
   [gossip-rs.error :as error :refer [abbreviate]]
   [gossip-rs.remote.connections :as connections]
   [gossip-rs.remote.session :as session]
   [gossip-rs.reproduction :refer [shell-quote]]
   [jepsen.control.core :as core]
   [jepsen.util :as util])
  (:import
   (java.io File)
   (java.nio.file Files LinkOption)
   (java.util.concurrent Semaphore)))

(def timeouts
  "In milliseconds. Commands wait for a lost connection for the time of :reconnect."
  {:connect 10000, :reconnect 30000, :command 45000, :transfer 300000})

(def ^:private max-runs
  "How often a repeatable command may run."
  5)

(def ^:dynamic *repeatable?* false)

(defmacro repeatable
  "Declares that each command of the body is safe to repeat, also while its first run
  continues. If its connection is lost, it is sent again."
  [& body]
  `(binding [*repeatable?* true]
     ~@body))

(def ^:private blocked (promise))

(def ^:dynamic ^:private *took-over?* false)

(defn take-over!
  "Calls `f`, and blocks all further calls from elsewhere forever."
  [f]
  (deliver blocked true)
  (binding [*took-over?* true]
    (f)))

(defn- without-wrappers
  "A command without the sudo, the shells and the cd that Jepsen and we put around it."
  [cmd]
  (str/replace cmd #"^(sudo .*? )?(bash -c \\*\"|cd [^;]*; *)+" ""))

(defn- lost?
  "After a timeout, tells a silent connection from a command that hangs. If the node
  does not answer another command either, the keep-alive ends the connection."
  [connection]
  (session/run (:socket connection) {:cmd "true", :timeout-ms (:command timeouts)})
  (not (connections/alive? connection)))

(defn- attempt!
  "Returns the result of `session/run`. Throws unless another attempt could succeed."
  [node {:keys [cmd timeout-ms], :as call} connection]
  (let [{:keys [outcome text], :as result} (session/run (:socket connection) call)]
    (case outcome
      :no-shell (throw (connections/failure
                         (str "the login shell on " node " ran no command: " (abbreviate text))
                         {:refused? true}))
      :timeout  (if (lost? connection)
                  {:outcome :interrupted}
                  (throw (error/brief (str node " did not respond within " timeout-ms " ms: "
                                           (abbreviate cmd))
                                      {:type ::timeout})))
      result)))

(defn- run-in-session!
  "Repeats `(attempt)` until it gets a session, which is safe for every command.
  Calls `on-refusal` whenever the server has none left."
  [node attempt on-refusal]
  (let [deadline (+ (System/currentTimeMillis) (:command timeouts))]
    (loop []
      (let [{:keys [outcome text], :as result} (attempt)
            refused? (str/includes? (str text) "Session open refused")]
        (cond
          (not= :no-session outcome)
          result

          (< deadline (System/currentTimeMillis))
          (throw (connections/failure
                   (str "no SSH session on " node ": "
                        (if refused? "it refuses them. Check its MaxSessions" (abbreviate text)))
                   {:refused? true}))

          :else
          (do (when refused?
                (on-refusal))
              (Thread/sleep 20)
              (recur)))))))

(defn- interruption
  [node cmd]
  (connections/failure (str "the SSH connection to " node " was lost during a command,"
                            " which may have run: " (abbreviate (without-wrappers cmd)))))

(defn- run-call!
  "Runs a command on any connection of the node, and returns Jepsen's form of the result."
  [{:keys [node], :as link} {:keys [cmd], :as call}]
  (loop [runs 1]
    (let [result (run-in-session! node
                                  #(connections/with-connection link (partial attempt! node call))
                                  #(connections/add-extra! link))]
      (cond
        (= :done (:outcome result))
        (assoc (dissoc result :outcome) :host node, :cmd cmd)

        (and *repeatable?* (< runs max-runs))
        (do (info "Repeating on" node (abbreviate (without-wrappers cmd)))
            (recur (inc runs)))

        :else
        (throw (interruption node cmd))))))

(defn- run-on-new!
  "Runs a command on a connection that is not in use yet. Returns its :exit, :out and :err."
  [node connection cmd]
  (let [call    {:cmd cmd, :timeout-ms (:command timeouts)}
        attempt #(if (connections/alive? connection)
                   (attempt! node call connection)
                   {:outcome :interrupted})
        result  (run-in-session! node attempt (constantly nil))]
    (if (= :done (:outcome result))
      result
      (throw (interruption node cmd)))))

(defn- call!
  "Root skips sudo, which delays faults. Only a sudo that reads the password gets it."
  [{:keys [^Semaphore permits user password sudo-asks?], :as session} kind {:keys [cmd in file]}]
  (when (and (realized? blocked) (not *took-over?*))
    @(promise))
  (let [cmd    (cond-> cmd (= "root" user) (str/replace #"^sudo -k -S -u root " ""))
        secret (when (and sudo-asks? (str/starts-with? cmd "sudo -k -S "))
                 (str (password) "\n"))
        call   {:cmd cmd, :inputs [secret in], :file file, :timeout-ms (timeouts kind)}]
    (.acquire permits)
    (try
      (run-call! session call)
      (finally
        (.release permits)))))

(defn- transfer!
  [session context action]
  (let [result (repeatable (call! session :transfer (core/wrap-sudo context action)))]
    (:out (core/throw-on-nonzero-exit result))))

(defn- upload-path!
  "Copies a file or a folder to the shell word `target`, or into it if that is a folder.
  The size shows whether the whole file was read."
  [session context target ^File file]
  (when-not (.canRead file)
    (throw (error/brief (str "cannot read " file) {})))
  (let [mode   (Files/getAttribute (.toPath file) "unix:mode" (make-array LinkOption 0))
        locate (str "to=" target "; [ ! -d \"$to\" ] || to=$to/" (shell-quote (.getName file)))
        write  (if (.isDirectory file)
                 "mkdir -p \"$to\""
                 (str "cat >\"$to\" && test $(wc -c <\"$to\") = " (.length file)))
        chmod  (format "chmod %o \"$to\"" (bit-and mode 8r777))
        script (str/join " && " ["umask 077" locate write chmod "printf %s \"$to\""])
        copy   (transfer! session context {:cmd script, :in (when (.isFile file) file)})]
    (run! (partial upload-path! session context (shell-quote copy)) (.listFiles file))))

(defn- download-path!
  "The same in the other direction. `pattern` may contain wildcards."
  [session ^File target pattern]
  (let [as-root! (partial transfer! session {:sudo "root"})
        folder?  (.isDirectory target)
        listing  (as-root! {:cmd (str "IFS= pattern=" (core/escape pattern) "; "
                                      "find -L $pattern -printf '%H\\0%P\\0%y\\0'")})]
    (doseq [[source path kind] (partition 3 (str/split listing #"\x00"))
            :let [file (io/file target (if folder? (.getName (io/file source)) "") path)]]
      (case kind
        "d" (.mkdir file)
        "f" (as-root! {:cmd (str "cat " (shell-quote (io/file source path))), :file file})
        (warn "not downloaded, because it is no regular file:" source path)))))

(defn- needs-password?
  [session]
  (not= 0 (:exit (repeatable (call! session :command {:cmd "sudo -k -n true"})))))

;; `hosts` maps each node to its `gossip-rs.hosts/login`. `password` is a function,
;; because Jepsen stores and prints the passwords that it knows. The record may also have:
;;
;;   :on-login  (fn [node run]) prepares the first connection to a node, and each that
;;              replaces it. `(run command)` returns the :exit, :out and :err
;;   :on-loss   (fn [node]) is called for each lost connection
(defrecord SSH [hosts password]
  core/Remote
  (connect [this {:keys [host]}]
    (let [on-login (:on-login this (constantly nil))
          on-loss  (:on-loss this (constantly nil))
          session  (connections/connect!
                     (merge this
                            (hosts host)
                            {:node     host
                             :timeouts timeouts
                             :permits  (Semaphore. connections/max-calls true)
                             :prepare! #(on-login host (partial run-on-new! host %))
                             ;; After a signal, we end the connections ourselves.
                             :on-loss  #(when-not (realized? blocked) (on-loss %))}))]
      (try
        (assoc session :sudo-asks? (needs-password? session))
        (catch Exception e
          (connections/disconnect! session)
          (throw e)))))

  (disconnect! [this]
    (connections/disconnect! this))

  (execute! [this _ action]
    (merge action (call! this :command action)))

  (upload! [this context local-paths remote-path _]
    (run! (partial upload-path! this context (core/escape remote-path)) (map io/file local-paths)))

  (download! [this _ remote-paths local-path _]
    (run! (partial download-path! this (io/file local-path)) (util/coll remote-paths))))

(defn error-message
  "An exception's message in one line. Jepsen's own contain the whole command."
  [e]
  (let [{:keys [type host exit err cmd]} (ex-data e)]
    (if (= :jepsen.control/nonzero-exit type)
      (str host ": "
           (or (last (remove str/blank? (str/split-lines (str err))))
               (abbreviate (without-wrappers cmd)))
           " (exit " exit ")")
      (first (str/split-lines (or (ex-message e) (str e)))))))

(defn error-of
  "Calls `f`. Returns nil, or logs and returns the message of its exception."
  [activity f]
  (try
    (f)
    nil
    (catch Exception e
      (warn activity "failed:" (error-message e))
      (error-message e))))

(defn connection-error?
  "Whether an exception is a failure of SSH, which says nothing about the service.
  A command that times out is none, because the service may have made it hang."
  [e]
  (->> (error/causes e)
       (some (comp #{:jepsen.control/ssh-failed} :type ex-data))
       boolean))

(defn with-error
  "Adds an exception to an operation. Faults explain most failures, but not a command
  that hangs, or an exception that is no ex-info. With those, the run cannot pass.

  After a failure of SSH the outcome is unknown, and so is the state of the node. The
  run then ends, because it could blame the service for what the operation left undone.
  It continues only if the operation is :optional?, so that nothing depends on it."
  [op reason e]
  (let [{:keys [type exit], :as data} (ex-data e)
        exit-code-of-timeout          124]
    (if (connection-error? e)
      (cond-> (assoc op :type :info, :error [:ssh-failed (error-message e)])
        (not (:optional? op)) (assoc :abort? true))
      (cond-> (assoc op :error [reason (error-message e)])
        (or (nil? data) (= ::timeout type) (= exit-code-of-timeout exit))
        (assoc :unexplained? true)))))

(defn without-trace
  "Calls `f`, which sets up a node or cleans it up. An ex-info then names a problem of the
  machine, so it is thrown with a message of one line, and without a stack trace."
  [f]
  (try
    (f)
    (catch clojure.lang.ExceptionInfo e
      (throw (error/brief (error-message e)
                          (if (or (error/usage-error? e) (connection-error? e))
                            (ex-data e)
                            {}))))))
