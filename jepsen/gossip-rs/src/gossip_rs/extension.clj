(ns gossip-rs.extension
  "Finds the namespaces that users add by saving one file: workloads and nemeses.
  `parent` is the name of the namespace below which they are. Only `load-function`
  loads one, and with it Jepsen."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.error :as error])
  (:import
   (java.io File PushbackReader)))

(defn- files
  "The source files on the class path, by name."
  [parent]
  (into (sorted-map)
        (for [url        (enumeration-seq (.getResources (clojure.lang.RT/baseLoader)
                                                         (str/escape parent {\- \_, \. \/})))
              ^File file (.listFiles (io/file url))
              :let       [[_ name] (re-matches #"(\w+)\.clj" (.getName file))]
              :when      (and name (not (str/ends-with? name "_test")))]
          [(str/replace name "_" "-") file])))

(defn names
  [parent]
  (keys (files parent)))

(defn description
  "The first paragraph of the namespace's docstring."
  [parent name]
  (with-open [reader (PushbackReader. (io/reader ((files parent) name)))]
    (let [docstring (first (filter string? (read reader)))]
      (-> (first (str/split (str docstring) #"\n\s*\n"))
          (str/replace #"\s+" " ")))))

(defn load-function
  "Returns a function of the namespace, or throws a usage error about `flag`."
  [parent name function flag]
  (try
    (or (requiring-resolve (symbol (str parent "." name) function))
        (error/usage-error! "it has no function `" function "` in the namespace "
                            parent "." name))
    (catch Exception e
      (error/usage-error! flag " " name ": "
                          (->> (error/causes e)
                               (keep ex-message)
                               (str/join " "))))))
