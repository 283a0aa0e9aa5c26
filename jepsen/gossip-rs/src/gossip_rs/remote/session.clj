(ns gossip-rs.remote.session
  "One attempt to run a command on an SSH connection.

  On the node, resources/gossip-session sends the command's output in marked lines, so
  that nothing which the login shell prints is taken for it. It runs the command only
  after we have replied to its first line. A session without that line has changed nothing."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.programs :as programs]
   [gossip-rs.reproduction :refer [shell-quote]])
  (:import
   (java.io ByteArrayOutputStream OutputStream)
   (java.util Base64)
   (java.util.concurrent TimeUnit)))

(def ^:private script
  "Without comments and in one line, which every login shell can pass on."
  (->> (str/split-lines (slurp (io/resource "gossip-session")))
       (remove #(re-matches #"(#.*)?" %))
       (str/join "; ")))

(defn- parse-line
  "The :kind and the :data of a line from the script, or nil. The login shell's text
  may precede it. Data comes in groups of four characters, unless the line was cut off."
  [pattern line]
  (when-let [[_ kind data] (re-find pattern line)]
    (when (zero? (mod (count data) 4))
      {:kind kind, :data data})))

(defn- write-decoded!
  [^OutputStream sink ^String data]
  (.write sink (.decode (Base64/getDecoder) data)))

(defn- send-inputs!
  "The first line lets the command run."
  [^Process process inputs]
  (future
    (with-open [in (.getOutputStream process)]
      (run! #(io/copy % in) (cons "\n" (remove nil? inputs))))))

(defn- read-lines!
  "Copies the command's streams to `out` and `err`. Returns whether the script was
  :ready?, the command's :exit code, and the :other lines before it started."
  [^Process process id inputs out err]
  (let [pattern (re-pattern (str id " (\\w+):(\\S*)$"))]
    (reduce (fn [state line]
              (let [{:keys [kind data]} (parse-line pattern line)]
                (case kind
                  "ready" (do (send-inputs! process inputs)
                              {:ready? true})
                  "out"   (do (write-decoded! out data)
                              state)
                  "err"   (do (write-decoded! err data)
                              state)
                  "exit"  (reduced (assoc state :exit (parse-long data)))
                  (cond-> state
                    (not (:ready? state)) (update :other conj line)))))
            {:other []}
            (line-seq (io/reader (.getInputStream process))))))

(defn- await-outcome
  [^Process process id {:keys [inputs file]}]
  (let [out    (ByteArrayOutputStream.)
        err    (ByteArrayOutputStream.)
        errors (future (slurp (.getErrorStream process)))
        {:keys [ready? exit other]}
        (with-open [^OutputStream sink (if file (io/output-stream file) out)]
          (read-lines! process id inputs sink err))]
    (cond
      exit   {:outcome :done
              :exit    exit
              :out     (.toString out "UTF-8")
              :err     (.toString err "UTF-8")}
      ready? {:outcome :interrupted}
      :else  {:outcome (if (= 255 (.waitFor process)) :no-session :no-shell)
              :text    (str/join " " (conj other @errors))})))

(defn- start
  ^Process [socket id cmd]
  (let [remote (str/join " " (map shell-quote ["exec" "bash" "--norc" "-c" script "bash" id cmd]))]
    ;; The proxy keeps ssh from opening a connection of its own.
    (.start (programs/detached
              ["ssh" "-F" "/dev/null" "-o" "ProxyCommand=false" "-S" socket "node" remote]))))

(defn run
  "Copies the call's :inputs to its :cmd, and the output to its :file, or else to :out.
  The result's :outcome is one of these:

    :done         with the command's :exit, :out and :err
    :no-session   the server refused the session, or the connection was lost before
    :no-shell     the login shell ended without running the command
    :interrupted  the session ended, and the command may have run
    :timeout      the command may have run

  After :no-session and :no-shell, :text is what ssh and the login shell printed."
  [socket {:keys [cmd timeout-ms], :as call}]
  (let [id      (str (random-uuid))
        process (start socket id cmd)]
    (try
      (let [result (deref (future (await-outcome process id call)) timeout-ms {:outcome :timeout})]
        ;; The server counts a session until its logout.
        (.waitFor process 200 TimeUnit/MILLISECONDS)
        result)
      (finally
        (.destroyForcibly (.toHandle process))))))
