(ns gossip-rs.node
  "Runs commands as root on the current node."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.certs :as certs]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.programs :as programs]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c]
   [jepsen.core :as jepsen])
  (:import
   (java.io OutputStream)
   (java.nio.file Files LinkOption)
   (java.security DigestInputStream MessageDigest)
   (java.util HexFormat)))

(def dir
  "The folder for a run's programs, data and logs on a node."
  "/opt/gossip")

(defn path
  [name]
  (str dir "/" name))

(defn sh
  "Concatenates its arguments into a Bash script, and returns the script's output.
  It escapes nothing."
  [& fragments]
  (c/su (c/exec :bash :-c (str/join fragments))))

(defn repeatable-sh
  "Like `sh`, for a script that is safe to repeat. See `remote/repeatable`."
  [& fragments]
  (remote/repeatable (apply sh fragments)))

(defn succeeds?
  "Whether a command exits with 0."
  [& command]
  (= "yes" (sh (c/escape command) " >/dev/null 2>&1 && echo yes || true")))

(defn exists?
  [file]
  (remote/repeatable (succeeds? :test :-e file)))

(defn await-others!
  "A barrier without a timeout. A late node's own call times out, and ends the wait."
  [test]
  (jepsen/synchronize test Long/MAX_VALUE))

(def ^:private boot-id-file
  "/proc/sys/kernel/random/boot_id")

(defn boot-id
  "Identifies the node's kernel."
  []
  (repeatable-sh "cat " boot-id-file " || true"))

(defn control-boot-id
  "Identifies the control machine's kernel, if that is Linux."
  []
  (let [file (io/file boot-id-file)]
    (when (.exists file)
      (str/trim (Files/readString (.toPath file))))))

(def cache-dir
  "Keeps the last upload of each program, because uploads take most of the setup."
  "/var/cache/gossip-jepsen")

(defn- sha-256
  [file]
  (let [state (MessageDigest/getInstance "SHA-256")]
    (with-open [in (DigestInputStream. (io/input-stream file) state)]
      (.transferTo in (OutputStream/nullOutputStream)))
    (.formatHex (HexFormat/of) (.digest state))))

(def ^:private digest-of-version
  (memoize (fn [file _version] (delay (sha-256 file)))))

(defn digest
  "A file's SHA-256. It is computed again only if the file has changed."
  [file]
  (let [version (Files/readAttributes (.toPath (io/file file))
                                      "unix:ino,size,ctime"
                                      ^LinkOption/1 (make-array LinkOption 0))]
    @(digest-of-version (str file) (into {} version))))

(defn- require-start!
  "Returns an installed program's version. If the program cannot start, as after a
  build for a newer libc, it throws the loader's error."
  [file name]
  (let [output (repeatable-sh (path name) " --version 2>&1 || echo \"(exit code $?)\"")]
    (when (re-find #"\(exit code \d+\)$" output)
      (throw (ex-info (str file " cannot start on " c/*host* ": "
                           (str/replace output "\n" " ")
                           ". Build it for that system; `make jepsen` does so"
                           " for the containers")
                      {})))
    output))

(defn install!
  "Installs a program in `dir`, by default under its own name, and starts it once.
  Returns its version."
  ([file]
   (install! file (.getName (io/file file))))
  ([file name]
   (let [prefix (str cache-dir "/" name ".")
         cached (str prefix (digest file))
         link   (str "mkdir -p $(dirname " (path name) ") && { ln -f " cached " "
                     (path name) " || cp -f " cached " " (path name) "; }")]
     (when-not (remote/repeatable (succeeds? :bash :-c link))
       ;; Only a complete upload gets the name with the digest.
       (repeatable-sh "mkdir -p $(dirname " cached "); rm -f " prefix "*")
       (c/su (c/upload (.getCanonicalPath (io/file file)) (str prefix "new")))
       (repeatable-sh "[ -e " cached " ] || { chmod 755 " prefix "new && "
                      "mv " prefix "new " cached "; } && " link))
     (require-start! file name))))

(defn install-script!
  "Installs a script of the folder `resources` in `dir`."
  [name]
  (c/su (c/upload-resource! name (path name)))
  (repeatable-sh "chmod +x " (path name)))

(defn install-gossipctl!
  [test]
  (install! (programs/beside (:bin test) "gossipctl"))
  nil)

(defn gossipctl
  "A `gossipctl` command, in the tenant of the real workers."
  [test & arguments]
  ["gossipctl" "--tenant" "jobs"
   "--endpoints" (connection/endpoints test (:nodes test))
   arguments])

(defn command-line
  "The shell command for an installed client program, which must run in `dir`.
  `command` has its name and its arguments, which may be nested."
  [test command]
  (let [[program & arguments] (flatten command)]
    (c/escape (concat [:env]
                      (map (partial str/join "=") (certs/client-environment test))
                      [(str "./" program)]
                      arguments))))

(defn run-program
  "Runs an installed client program once, and returns its output. The node keeps the
  result, so a repeat after a lost connection only waits for it and prints it."
  [test command]
  (repeatable-sh "cd " dir " && mkdir -p calls && call=calls/" (random-uuid) " || exit; "
                 "exec 9>$call.lock && flock 9 || exit; "
                 "if mkdir $call 2>/dev/null; then "
                 (command-line test command) " >$call/out 2>$call/err 9>&-; "
                 "echo $? >$call/exit; fi; "
                 "cat $call/out; cat $call/err >&2; exit $(cat $call/exit || echo 1)"))

(defn run-with-exit-code
  "Runs an installed client program, and returns its output followed by a line with
  its exit code. Its errors go to gossipctl.log."
  [test command]
  (sh "cd " dir " && " (command-line test command) " 2>>gossipctl.log; echo $?"))

(defn exit-code
  "Runs an installed client program, and returns its exit code."
  [test command]
  (parse-long (peek (str/split-lines (run-with-exit-code test command)))))

(defn handler
  "A handler for an operation that runs commands on nodes. `(f test value)`
  returns what it adds to the value. The operation fails if `f` throws, unless SSH has failed."
  [f]
  (fn [test op]
    (try
      (assoc op :type :ok, :value (merge (:value op) (f test (:value op))))
      (catch clojure.lang.ExceptionInfo e
        (remote/with-error (assoc op :type :fail) :not-done e)))))
