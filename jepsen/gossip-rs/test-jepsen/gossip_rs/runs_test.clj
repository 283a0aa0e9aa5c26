(ns gossip-rs.runs-test
  "recorded/test.jepsen.gz is an empty run that Jepsen 0.3.13 has stored."
  (:require
   [clojure.java.io :as io]
   [clojure.test :refer [deftest is]]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.runs :as runs]
   [gossip-rs.stored :as stored]
   [gossip-rs.workload :as workload]
   [jepsen.checker :as checker]
   [jepsen.cli :as cli]
   [jepsen.store :as store]
   [jepsen.web :as web])
  (:import
   (java.util.zip GZIPInputStream)))

(def ^:private times
  "The oldest comes first."
  ["2027-01-07T02:51:40.609123456Z" "20270108T025140.609+0530" "2027-01-09T02:51:40.6Z"])

(defn- store-run!
  "Returns the run's folder."
  [time]
  (let [file (store/path! {:name "run", :start-time time} "test.jepsen")]
    (with-open [in (GZIPInputStream. (io/input-stream "test-jepsen/recorded/test.jepsen.gz"))]
      (io/copy in file))
    (.getParent file)))

(defn- with-runs
  "Calls `f` with the runs' folders, in a store of their own."
  [f]
  (fixtures/with-folder
    (fn [base]
      (with-redefs [store/base-dir (str base)]
        (f (mapv store-run! times))))))

(deftest runs-are-numbered-by-their-times
  (with-runs
    (fn [folders]
      (is (= folders (map runs/folder [0 1 2])))
      (is (= folders (map runs/folder [-3 -2 -1])))
      (is (= [nil nil] (map runs/folder [-4 3]))))))

(deftest a-run-with-a-compact-time-is-read
  (with-runs
    (fn [[_ compact]]
      (is (= "2027-01-08T02:51:40.609+05:30"
             (str (:start-time (stored/read-test compact))))))))

(deftest a-run-that-stored-only-its-options-gets-todays-checkers
  (doseq [name (workload/names)]
    (let [test (stored/for-analysis {:workload name, :nodes ["n1" "n2" "n3"], :workers 5
                                     :time-limit 60, :rate 20, :test-seed 1, :lease-ms 2000})]
      (is (pos? (:drift-margin-ppm test)))
      (is (satisfies? checker/Checker (:checker test))))))

(deftest the-home-page-links-to-each-run
  (with-runs
    (fn [folders]
      (let [home  (fn [_] (:body (web/home {})))
            page  (with-redefs [cli/serve-cmd (constantly {"serve" {:run home}})]
                    (runs/serve! {}))
            links (map second (re-seq #"\"/files/([^\"]*)/results\.edn\"" page))]
        (is (= (map web/url-encode-path-components (reverse folders))
               links))
        (is (= (count folders) (count (re-seq #"/report\.html\"" page))))))))

(deftest the-server-refuses-foreign-host-names
  (with-runs
    (fn [_]
      (let [status   #(:status (web/app {:uri "/", :headers {"host" %}}))
            hosts    ["localhost:8080" "127.0.0.1" "[::1]:8080" "example.org"
                      "127.0.0.1.example.org"]
            statuses (fn [_] (mapv status hosts))]
        (with-redefs [cli/serve-cmd (constantly {"serve" {:run statuses}})]
          (is (= [200 200 200 403 403] (runs/serve! {}))))))))
