(ns gossip-rs.programs
  "Finds the gossip-rs programs on the control machine."
  (:require
   [clojure.java.io :as io]
   [clojure.java.shell :as shell]
   [clojure.string :as str])
  (:import
   (java.io File)))

(def repo
  "The root of the checkout."
  (.getCanonicalFile (io/file "../..")))

(defn executable?
  [path]
  (let [file (io/file path)]
    (and (.isFile file) (.canExecute file))))

(defn- in-repo
  [^String path]
  (.toFile (.resolve (.toPath ^File repo) path)))

(defn- newest-build
  "The folder that `tools/programs` chooses, if any. Prints its warnings."
  []
  (let [script (in-repo "tools/programs")]
    (when (executable? script)
      (let [{:keys [out err]} (shell/sh (str script) "find")]
        (.print System/err (str err))
        (some-> out str/trim not-empty in-repo)))))

(defn find-dir
  "The folder of the programs: `named` if it is given, relative to the checkout.
  Otherwise it is the newest build, or else the installation on `path`."
  [named path]
  (or (some-> named not-empty in-repo)
      (newest-build)
      (->> (remove str/blank? (str/split (str path) #":"))
           (map io/file)
           (filter #(executable? (io/file % "gossip-verify")))
           first)
      (in-repo "target/release")))

(def dir
  (find-dir (System/getenv "GOSSIP_BIN_DIR") (System/getenv "PATH")))

(def worker
  "The server, unless --bin names another."
  (str (io/file dir "gossip-worker")))

(def verifier
  (str (io/file dir "gossip-verify")))

(defn beside
  "The program of this name from the same build as `bin`. If that folder has
  none, it is the one from the default folder."
  [bin name]
  (let [sibling (io/file (.getParentFile (.getAbsoluteFile (io/file bin))) name)]
    (str (if (executable? sibling)
           sibling
           (io/file dir name)))))

(defn detached
  "Prepares a program that Ctrl-C does not reach. Its death would look like a failure."
  ^ProcessBuilder [command]
  (let [setsid (filterv executable? ["/usr/bin/setsid"])]
    (ProcessBuilder. ^java.util.List (into setsid (map str) command))))
