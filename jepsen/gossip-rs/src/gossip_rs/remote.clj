(ns gossip-rs.remote
  "SSH with a bound on every call. Jepsen's own waits for as long as the other side takes: a node that takes the connection and
  never answers, as a machine that has stopped does, would hold the run for ever.

  A call that is not answered in time ends in an exception of the type ::no-answer, which says who was asked and for what. Whether
  it was done nobody knows: a step of the nemesis completes as indefinite, one of the setup ends the run as trouble of ours. Its connection
  is replaced, so that a node that is back is reached again; and it is not tried again, as Jepsen does after a failure of SSH
  itself, since what took its time once would take it once more. Only opening a connection is retried, which is always safe."
  (:require [clojure.string :as str]
            [jepsen.control.core :as core]
            [jepsen.control.retry :as retry]
            [jepsen.control.sshj :as sshj]
            [jepsen.util :as util]))

(def limits
  "Milliseconds. A command may wait for a process that is to go, `db/gone-within-s`; what is carried is the program and the logs."
  {:connect 10000, :command 45000, :transfer 300000})

(def ^:private connect-attempts
  "Each attempt may take longer than the one before: once, twice and three times
  the :connect limit."
  3)

(def ^:private most-shown
  "Characters of a command in an error: a file that is written is part of its command."
  200)

(defn- shown
  [text]
  (let [line (str/replace (str text) #"\s+" " ")]
    (subs line 0 (min most-shown (count line)))))

(defn- one-line
  "An exception without a stack trace, which would say nothing about a slow node."
  [message data]
  (doto ^Throwable (ex-info message data)
    (.setStackTrace (make-array StackTraceElement 0))))

(defn- within!
  "What f gives, unless that takes longer than the limit of its kind. Then whoever does it is interrupted."
  [{:keys [limits host]} kind what f]
  (let [ms     (kind limits)
        answer (util/timeout ms ::none (f))]
    (if (= ::none answer)
      (throw (one-line (str host " did not answer within " ms " ms: " (shown what))
                       {:type ::no-answer, :node host, :kind kind}))
      answer)))

(defn- connect!
  "Opens a connection, and retries if that fails or times out."
  [{:keys [remote addresses host] :as bounded} conn-spec]
  (loop [attempt 1]
    (let [result (try (within! (update-in bounded [:limits :connect] * attempt) :connect "SSH"
                               #(core/connect remote (assoc conn-spec :host (get addresses host host))))
                      (catch clojure.lang.ExceptionInfo e
                        e))]
      (cond (not (instance? Throwable result))
            result

            (< attempt connect-attempts)
            (do (Thread/sleep 200)
                (recur (inc attempt)))

            :else
            (throw (one-line (str "no SSH connection to " (:username conn-spec) "@" host " in " attempt " attempts: "
                                  (if (= ::no-answer (:type (ex-data result)))
                                    "timed out"
                                    (shown (ex-message (util/ex-root-cause result)))))
                             {:type ::no-answer, :node host, :kind :connect}))))))

(defrecord Bounded [remote limits addresses host]
  core/Remote
  (connect [this conn-spec]
    (let [this (assoc this :host (:host conn-spec))]
      (assoc this :remote (connect! this conn-spec))))

  ; It says goodbye to the other side, which may not be there.
  (disconnect! [this]
    (within! this :connect "the end of SSH" #(core/disconnect! remote)))

  (execute! [this context action]
    (within! this :command (:cmd action) #(core/execute! remote context action)))

  (upload! [this context local-paths remote-path more]
    (within! this :transfer (str "upload of " remote-path) #(core/upload! remote context local-paths remote-path more)))

  (download! [this context remote-paths local-path more]
    (within! this :transfer (str "download of " remote-paths) #(core/download! remote context remote-paths local-path more))))

(defn in-words
  "What an exception of a step says. That of Jepsen's retries, when they give up, is a map of all that SSH was told, and that of a command
  begins with its whole text."
  [e]
  (let [{:keys [type host exit err cmd]} (ex-data e)]
    (case type
      :jepsen.control/ssh-failed   (str host " is not reached by SSH: " (ex-message (util/ex-root-cause e)))
      :jepsen.control/nonzero-exit (str host ": " (or (last (remove str/blank? (str/split-lines (str err))))
                                                  ; Without what Jepsen puts before it.
                                                  (str/replace (shown cmd) #"^sudo .*? bash -c \"cd [^;]*; *" ""))
                                        " (exit " exit ")")
      (or (ex-message e) (str e)))))

(defn connection-error?
  "Whether an exception is a failure of SSH, which says nothing about the service."
  [e]
  (->> (iterate ex-cause e)
       (take-while some?)
       (some (comp #{::no-answer :jepsen.control/ssh-failed} :type ex-data))
       boolean))

(defn bounded
  "A remote whose every call is bound by these limits, with Jepsen's retries and reconnection around it. `addresses` says where a
  node is that this machine does not know by its name."
  [remote limits addresses]
  (retry/remote (->Bounded remote limits addresses nil)))

(defn ssh
  "As `jepsen.control/ssh`, each call with its bound."
  [addresses]
  ; The bound belongs inside of Jepsen's retries, which replace a connection that failed.
  (bounded (:remote (sshj/remote)) limits addresses))
