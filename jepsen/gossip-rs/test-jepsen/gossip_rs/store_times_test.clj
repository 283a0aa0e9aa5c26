(ns gossip-rs.store-times-test
  "recorded/test.jepsen.gz is an empty run that Jepsen 0.3.13 has stored."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.test :refer [deftest is]]
   [gossip-rs.cli]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.stored :as stored]
   [jepsen.core :as jepsen]
   [jepsen.store :as store]
   [jepsen.web :as web])
  (:import
   (java.util.zip GZIPInputStream)))

(def ^:private earlier-time "20270108T025140.609+0530")

(defn- with-earlier-run
  "Calls `f` with the run's folder, in a store of its own."
  [f]
  (fixtures/with-folder
    (fn [base]
      (with-redefs [store/base-dir (str base)]
        (let [file (io/file base "earlier" earlier-time "test.jepsen")]
          (io/make-parents file)
          (with-open [in (GZIPInputStream. (io/input-stream "test-jepsen/recorded/test.jepsen.gz"))]
            (io/copy in file))
          (f (.getParentFile file)))))))

(deftest a-run-of-an-earlier-release-is-read-and-served
  (with-earlier-run
    (fn [folder]
      (is (= folder (some-> (stored/read-test -1) store/path)))
      (is (str/includes? (:body (web/home {})) "earlier/20270108T025140.609%2B0530/results.edn")))))

(deftest a-new-folder-is-named-like-the-earlier-ones
  (let [folder (store/path (jepsen/prepare-test {:name "new", :nodes []}))]
    (is (re-matches #"\d{8}T\d{6}\.\d{3}(Z|[-+]\d{4})" (.getName folder)))))
