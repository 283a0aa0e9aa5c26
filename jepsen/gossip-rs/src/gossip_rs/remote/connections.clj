(ns gossip-rs.remote.connections
  "The multiplexed SSH connections to one node.

  The main connection is replaced as soon as it is lost, and no command runs until
  then. Extra ones are opened only if the server limits the sessions of a connection.

  A connection is a map of the :process that holds it, its :socket, and an atom that
  counts its :sessions. The functions take the result of `connect!`."
  (:require
   [clojure.java.io :as io]
   [clojure.tools.logging :refer [info]]
   [gossip-rs.error :as error]
   [gossip-rs.programs :as programs]
   [jepsen.util :as util])
  (:import
   (java.nio.file Files)
   (java.nio.file.attribute FileAttribute)))

(def max-calls
  "How many commands may run at once. By default, sshd allows ten sessions on a
  connection, including those that are closing."
  6)

(def ^:private login-attempts 3)

(def ^:private reconnect-interval-ms 1000)

(defn failure
  "An exception that says nothing about the service."
  ([message]
   (failure message {}))
  ([message data]
   (error/brief message (assoc data :type :jepsen.control/ssh-failed))))

(defn alive?
  [connection]
  (Process/.isAlive (:process connection)))

(defn- close!
  [connection]
  (Process/.destroy (:process connection)))

;; Logging in

(defn- explain
  "Shortens the errors of `ssh` to one line, because its warning about a changed key is long."
  [problem]
  (if (re-find #"Host key verification failed" problem)
    "its host key is unknown or has changed. Connect once with ssh to check it"
    (error/abbreviate problem)))

(defn- log-in
  "Returns a connection. The exception has :refused? if another attempt is useless."
  [{:keys [node user arguments password]} timeout-ms]
  (let [folder  (str (Files/createTempDirectory "gossip-ssh" (make-array FileAttribute 0)))
        socket  (io/file folder "socket")
        script  (io/file (io/resource "gossip-ssh"))
        builder (programs/detached (list* script folder arguments))
        _       (.put (.environment builder) "GOSSIP_SSH_PASSWORD" (password))
        process (.start builder)
        errors  (future (slurp (.getErrorStream process)))
        problem (util/timeout timeout-ms "timed out"
                              (while (and (.isAlive process) (not (.exists socket)))
                                (Thread/sleep 10))
                              (when-not (.isAlive process) @errors))]
    (when problem
      (.destroy process)
      (throw (failure (str "no SSH connection to " user "@" node ": " (explain problem))
                      {:refused? (some? (re-find #"(?i)denied|host key" problem))})))
    {:process process, :socket socket, :sessions (atom 0)}))

(defn- open-main
  "Logs in, and prepares the connection before any command can use it."
  [{:keys [prepare!], :as link} timeout-ms]
  (let [connection (log-in link timeout-ms)]
    (try
      (prepare! connection)
      connection
      (catch Exception e
        (close! connection)
        (throw e)))))

(defn- final?
  [e]
  (let [{:keys [type refused?]} (ex-data e)]
    (or refused? (not= :jepsen.control/ssh-failed type))))

(defn- open-first
  "Each further attempt gets more time."
  [{:keys [timeouts], :as link} attempt]
  (try
    (open-main link (* attempt (:connect timeouts)))
    (catch clojure.lang.ExceptionInfo e
      (when (or (final? e) (= login-attempts attempt))
        (throw e))
      (Thread/sleep 200)
      (open-first link (inc attempt)))))

;; Lost connections. While the main one is missing, the :outage is the time :since
;; its loss, and the last :error of a login.

(defn- await-loss
  "Waits until a connection ends. Returns true unless we have closed it."
  [{:keys [node closed? on-loss]} connection]
  (Process/.waitFor (:process connection))
  (when-not @closed?
    (on-loss node)
    true))

(defn- reconnect!
  "Returns the new main connection, or nil if there will be none."
  [{:keys [node timeouts connection outage closed?], :as link}]
  (reset! outage {:since (System/currentTimeMillis)})
  (loop []
    (let [result (try
                   (open-main link (:connect timeouts))
                   (catch Exception e
                     (swap! outage assoc :error e)
                     e))]
      (cond
        (map? result)
        (do (reset! outage nil)
            (reset! connection result)
            (when @closed?
              (close! result))
            (info "The SSH connection to" node "is restored")
            result)

        (not (or @closed? (final? result)))
        (do (Thread/sleep (long reconnect-interval-ms))
            (recur))))))

(defn- keep-connected!
  [link connection]
  (when (await-loss link connection)
    (when-let [replacement (reconnect! link)]
      (recur link replacement))))

(defn- await-main
  "Throws if the connection has been missing for too long, or will not return."
  [{:keys [node timeouts connection outage closed?], :as link}]
  (let [main                  @connection
        {:keys [since error]} @outage
        overdue?              (and since
                                   (< (+ since (:reconnect timeouts))
                                      (System/currentTimeMillis)))]
    (cond
      (alive? main)
      main

      (and error (or overdue? (final? error)))
      (throw (failure (ex-message error) (ex-data error)))

      @closed?
      (throw (failure (str "the SSH connection to " node " is closed")))

      :else
      (do (Thread/sleep 10)
          (recur link)))))

;; The interface

(defn connect!
  "Opens the main connection, and returns `link` with the state of its connections.
  `link` has the :node, its `gossip-rs.hosts/login`, the :timeouts, and these functions:

    :password  returns the password
    :prepare!  is called with each new main connection, and may refuse it
    :on-loss   is called with the node for each lost connection"
  [link]
  (let [main (open-first link 1)
        link (assoc link
                    :connection (atom main)
                    :extras (atom [])
                    :extra-refused? (atom false)
                    :outage (atom nil)
                    :closed? (atom false))]
    (future (keep-connected! link main))
    link))

(defn disconnect!
  [{:keys [connection extras closed?]}]
  (reset! closed? true)
  (run! close! (cons @connection @extras)))

(defn with-connection
  "Calls `f` with the connection that has the fewest sessions. Among equals it
  chooses at random, because the server may still count a command that timed out."
  [{:keys [extras], :as link} f]
  (let [candidates (shuffle (cons (await-main link) (filter alive? @extras)))
        connection (apply min-key (comp deref :sessions) candidates)]
    (swap! (:sessions connection) inc)
    (try
      (f connection)
      (finally
        (swap! (:sessions connection) dec)))))

(defn add-extra!
  "Opens another connection, unless each command has one, or the server allows no more."
  [{:keys [node timeouts extras extra-refused?], :as link}]
  (locking extras
    (swap! extras #(filterv alive? %))
    (when (and (not @extra-refused?) (< (inc (count @extras)) max-calls))
      (info node "refused an SSH session, so the suite opens another connection")
      (try
        (let [connection (log-in link (:connect timeouts))]
          (swap! extras conj connection)
          (future (await-loss link connection)))
        (catch clojure.lang.ExceptionInfo e
          (info "Commands will wait for each other:" (ex-message e))
          (reset! extra-refused? true))))))
