(ns gossip-rs.workload
  "Finds the workloads. Each is a namespace `gossip-rs.workload.NAME`. The first
  paragraph of its docstring appears in --help, and its function `workload` takes
  the run's settings and returns the result of `gossip-rs.part/compose`.

  Only `build` loads a workload, and with it Jepsen."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.error :as error])
  (:import
   (java.io File PushbackReader)))

(defn- files
  "The source file of each workload on the class path, by name."
  []
  (into (sorted-map)
        (for [url        (enumeration-seq (.getResources (clojure.lang.RT/baseLoader)
                                                         "gossip_rs/workload"))
              ^File file (.listFiles (io/file url))
              :let       [[_ name] (re-matches #"(\w+)\.clj" (.getName file))]
              :when      (and name (not (str/ends-with? name "_test")))]
          [(str/replace name "_" "-") file])))

(defn names
  []
  (keys (files)))

(defn description
  [name]
  (with-open [reader (PushbackReader. (io/reader ((files) name)))]
    (let [docstring (first (filter string? (read reader)))]
      (-> (first (str/split (str docstring) #"\n\s*\n"))
          (str/replace #"\s+" " ")))))

(defn- load-workload
  [name]
  (try
    (or (requiring-resolve (symbol (str "gossip-rs.workload." name) "workload"))
        (error/usage-error! "it has no function `workload`"))
    (catch Exception e
      (error/usage-error! "--workload " name ": "
                          (->> (error/causes e)
                               (keep ex-message)
                               (str/join " "))))))

(defn build
  "Builds the workload that `opts` names."
  [opts]
  ((load-workload (:workload opts)) opts))
