(ns gossip-rs.fixtures
  "Histories and folders for tests."
  (:require
   [clojure.edn :as edn]
   [clojure.java.io :as io]
   [clojure.string :as str])
  (:import
   (java.io PushbackReader)
   (java.nio.file Files)
   (java.nio.file.attribute FileAttribute)
   (java.util.zip GZIPInputStream)))

(defn read-history
  [file]
  (with-open [in (-> (io/input-stream file)
                     (cond-> (str/ends-with? (str file) ".gz") GZIPInputStream.)
                     io/reader
                     PushbackReader.)]
    (into []
          (take-while some?)
          (repeatedly #(edn/read {:eof nil, :default (fn [_ op] op)} in)))))

(defn good-files
  "The histories of a correct service, which no checker may reject."
  []
  (sort (.listFiles (io/file "../../histories/good"))))

(defn released-files
  "Runs of a correct service that the first release recorded."
  []
  (sort (.listFiles (io/file "../../histories/db78c04/valid"))))

(defn bad-files
  []
  (sort (.listFiles (io/file "../../histories/bad"))))

(defn bad-history
  [name]
  (read-history (io/file "../../histories/bad" (str name ".edn"))))

(defn sequential-history
  "A history of calls that do not overlap. Each is a map with :f, :in, and the keys
  of its completion. :out is added to the value, and an :error makes it fail."
  [& calls]
  (->> calls
       (mapcat (fn [{:keys [f in out error], :as call}]
                 [{:process 0, :type :invoke, :f f, :value in}
                  (merge {:process 0
                          :type    (if error :fail :ok)
                          :value   (merge in out)}
                         (dissoc call :in :out))]))
       (map-indexed #(assoc %2 :index %1, :time %1))
       vec))

(defn with-folder
  "Calls `f` with a temporary folder."
  [f]
  (let [folder (.toFile (Files/createTempDirectory "test" (make-array FileAttribute 0)))]
    (try
      (f folder)
      (finally
        (run! #(io/delete-file % true) (reverse (file-seq folder)))))))
