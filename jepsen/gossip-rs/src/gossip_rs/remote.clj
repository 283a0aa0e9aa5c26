(ns gossip-rs.remote
  "Jepsen's Remote on the system's `ssh`, with one multiplexed connection for each
  node. Every call has a timeout. One that times out may have run, so it is not retried."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.tools.logging :refer [warn]]
   [gossip-rs.error :as error]
   [gossip-rs.programs :as programs]
   [gossip-rs.reproduction :refer [shell-quote]]
   [jepsen.control.core :as core]
   [jepsen.util :as util])
  (:import
   (java.io File StringWriter)
   (java.nio.file Files LinkOption)
   (java.nio.file.attribute FileAttribute)
   (java.util.concurrent Semaphore TimeUnit)))

(def timeouts
  "In milliseconds. Each further attempt to connect gets that much more time."
  {:connect 10000, :command 45000, :transfer 300000})

(def ^:private attempts 3)

(def ^:private max-calls
  "sshd allows ten sessions on a connection, including those that are closing."
  6)

(defn- abbreviate
  [text]
  (let [line (str/replace (str/trim (str text)) #"\s+" " ")]
    (subs line 0 (min 200 (count line)))))

(def ^:private blocked (promise))

(def ^:dynamic ^:private *took-over?* false)

(defn take-over!
  "Calls `f`, and blocks all further calls from elsewhere forever."
  [f]
  (deliver blocked true)
  (binding [*took-over?* true]
    (f)))

(defn- open
  "Logs in. Returns the :process that holds the connection, and its :socket."
  [{:keys [node user arguments password], :as session} attempt]
  (let [folder  (str (Files/createTempDirectory "gossip-ssh" (make-array FileAttribute 0)))
        socket  (io/file folder "socket")
        script  (io/file (io/resource "gossip-ssh"))
        builder (programs/detached (list* script folder arguments))
        _       (.put (.environment builder) "GOSSIP_SSH_PASSWORD" (password))
        process (.start builder)
        errors  (future (slurp (.getErrorStream process)))
        problem (util/timeout (* attempt (:connect timeouts)) "timed out"
                              (while (and (.isAlive process) (not (.exists socket)))
                                (Thread/sleep 10))
                              (when-not (.isAlive process) @errors))]
    (when problem
      (.destroy process))
    (cond
      (nil? problem)
      {:process process, :socket socket}

      (and (< attempt attempts) (not (re-find #"(?i)denied|host key" problem)))
      (do (Thread/sleep 200)
          (recur session (inc attempt)))

      :else
      (throw (error/brief (str "no SSH connection to " user "@" node ": " (abbreviate problem))
                          {:type :jepsen.control/ssh-failed})))))

(defn- run-once!
  "Copies `inputs` to the command, and its output to `file`, or else to :out."
  [node socket {:keys [cmd inputs file timeout-ms]}]
  ;; The proxy keeps ssh from opening a connection of its own.
  (let [command ["ssh" "-F" "/dev/null" "-o" "ProxyCommand=false" "-S" socket "node" cmd]
        process (.start (programs/detached command))
        out     (StringWriter.)
        copied  (future (io/copy (.getInputStream process) (or file out)))
        err     (future (slurp (.getErrorStream process)))]
    (future (with-open [in (.getOutputStream process)]
              (run! #(io/copy % in) (remove nil? inputs))))
    (try
      (when-not (.waitFor process timeout-ms TimeUnit/MILLISECONDS)
        (throw (error/brief (str node " did not respond within " timeout-ms " ms: "
                                 (abbreviate cmd))
                            {:type ::timeout})))
      @copied
      {:host node, :cmd cmd, :exit (.exitValue process), :out (str out), :err @err}
      (finally
        (.destroyForcibly (.toHandle process))))))

(defn- run-with-retries!
  "Replaces a lost connection. Exit code 255 may also be the command's own."
  [{:keys [node connection], :as session} call attempt]
  (let [{:keys [process socket], :as used} @connection
        result (run-once! node socket call)
        probe  {:cmd "true", :timeout-ms (:command timeouts)}]
    (cond
      (or (not= 255 (:exit result)) (zero? (:exit (run-once! node socket probe))))
      result

      (< attempt attempts)
      (do (locking connection
            (when (identical? used @connection)
              (Process/.destroy process)
              (reset! connection (open session 1))))
          (recur session call (inc attempt)))

      :else
      (throw (error/brief (str "SSH to " node " failed: " (abbreviate (:err result)))
                          {:type :jepsen.control/ssh-failed})))))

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
      (run-with-retries! session call 1)
      (finally
        (.release permits)))))

(defn- transfer!
  [session context action]
  (:out (core/throw-on-nonzero-exit (call! session :transfer (core/wrap-sudo context action)))))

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

;; `hosts` maps each node to its `gossip-rs.hosts/login`. `password` is a function,
;; because Jepsen stores and prints the passwords that it knows.
(defrecord SSH [hosts password]
  core/Remote
  (connect [this {:keys [host]}]
    (let [session (merge this (hosts host) {:node host, :permits (Semaphore. max-calls true)})
          session (assoc session :connection (atom (open session 1)))
          probe   (call! session :command {:cmd "sudo -k -n true"})]
      (assoc session :sudo-asks? (not= 0 (:exit probe)))))

  (disconnect! [this]
    (Process/.destroy (:process @(:connection this))))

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
               (str/replace (abbreviate cmd) #"^sudo .*? bash -c \"cd [^;]*; *" ""))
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
  that hangs, or an exception that is no ex-info. With those, the run cannot pass."
  [op reason e]
  (let [{:keys [type exit], :as data} (ex-data e)
        exit-code-of-timeout          124]
    (cond-> (assoc op :error [reason (error-message e)])
      (or (nil? data) (= ::timeout type) (= exit-code-of-timeout exit))
      (assoc :unexplained? true))))
