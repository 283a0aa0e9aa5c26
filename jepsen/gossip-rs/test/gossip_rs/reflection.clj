(ns gossip-rs.reflection
  "Compiles the source, and exits with 1 if there is a reflection warning. Without
  Jepsen, it skips the namespaces that need it."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str])
  (:import
   (java.io FileNotFoundException StringWriter)))

(defn- source-namespaces
  []
  (for [file  (sort (file-seq (io/file "src")))
        :let  [[_ path] (re-matches #"src/(.*)\.clj" (str file))]
        :when path]
    (symbol (-> path (str/replace "/" ".") (str/replace "_" "-")))))

(defn- compiles?
  [namespace]
  (try
    (require namespace)
    true
    (catch Exception e
      (let [cause (last (take-while some? (iterate ex-cause e)))]
        (when-not (and (instance? FileNotFoundException cause)
                       (not (io/resource "jepsen/core.clj"))
                       (re-find #"locate (jepsen|knossos|elle|clojure/tools)/" (ex-message cause)))
          (throw e))))))

(defn -main
  []
  (let [output   (StringWriter.)
        all      (source-namespaces)
        compiled (binding [*warn-on-reflection* true
                           *err*                output]
                   (filterv compiles? all))
        warnings (filter #(str/starts-with? % "Reflection warning, gossip_rs/")
                         (str/split-lines (str output)))]
    (run! println (distinct warnings))
    (println "Compiled" (count compiled) "of" (count all) "namespaces:"
             (count warnings) "reflection warnings")
    (System/exit (if (or (seq warnings) (empty? compiled)) 1 0))))
