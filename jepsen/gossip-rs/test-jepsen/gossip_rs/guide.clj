(ns gossip-rs.guide
  "Lets tests use the examples of README.md, as if a user had saved them."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.fixtures :as fixtures])
  (:import
   (clojure.lang Compiler DynamicClassLoader RT)))

(defn with-example
  "Calls `f` while the example with this namespace is on the class path."
  [namespace f]
  (fixtures/with-folder
    (fn [folder]
      (let [sources (map second (re-seq #"(?s)```clojure\n(.*?)```" (slurp "README.md")))
            source  (first (filter #(str/starts-with? % (str "(ns " namespace "\n")) sources))
            loader  (doto (DynamicClassLoader. (RT/baseLoader))
                      (.addURL (io/as-url folder)))]
        (doto (io/file folder (str (str/escape namespace {\- \_, \. \/}) ".clj"))
          io/make-parents
          (spit source))
        (with-bindings {Compiler/LOADER loader}
          (f))))))
