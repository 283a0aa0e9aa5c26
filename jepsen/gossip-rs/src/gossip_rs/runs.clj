(ns gossip-rs.runs
  "Finds and serves the stored runs.

  Releases up to 0.7.0 stored times such as 20270107T101530.250Z, which Jepsen
  cannot parse. Those runs are read where they are."
  (:require
   [clojure.string :as str]
   [jepsen.cli :as cli]
   [jepsen.store :as store]
   [jepsen.store.format :as store.format]
   [jepsen.web :as web])
  (:import
   (java.time OffsetDateTime)
   (java.time.format DateTimeFormatter DateTimeFormatterBuilder)
   (org.fressian.handlers ILookup ReadHandler)))

(def ^:private ^DateTimeFormatter compact-format
  (DateTimeFormatter/ofPattern "uuuuMMdd'T'HHmmss.SSSXX"))

(def ^:private stored-formats
  (-> (DateTimeFormatterBuilder.)
      (.appendOptional DateTimeFormatter/ISO_OFFSET_DATE_TIME)
      (.appendOptional compact-format)
      .toFormatter))

(defn- parse-time
  [text]
  (OffsetDateTime/parse text stored-formats))

(defn- read-compact-times
  "Up to release 0.6.0, test.jepsen has the start time in the compact format too."
  [^ILookup handlers]
  (let [date-time (reify ReadHandler
                    (read [_ reader _ _]
                      (parse-time (.readObject reader))))]
    (reify ILookup
      (valAt [_ tag]
        (if (= "date-time" tag)
          date-time
          (.valAt handlers tag))))))

(alter-var-root #'store.format/fressian-read-handlers read-compact-times)

(defn- folders
  "The oldest comes first. Without separators, both formats sort alike."
  []
  (->> (for [[name runs] (store/tests)
             time        (keys runs)]
         {:name name, :start-time time})
       (sort-by #(str/replace (:start-time %) #"[-:]" ""))
       (mapv (comp str store/path))))

(defn folder
  "The folder of the run with this path or number, or nil. -1 is the last run."
  [which]
  (if (string? which)
    which
    (let [all   (folders)
          index (if (neg? which) (+ (count all) which) which)]
      (get all index))))

(defn- link-to-existing-folder
  "Jepsen derives a run's links from its time, and not from its folder's name."
  [url test & names]
  (let [compact (update test :start-time #(.format compact-format %))]
    (apply url (if (.exists (store/path compact)) compact test) names)))

(defn- row-with-report
  [row test]
  (conj (row test) [:td [:a {:href (web/url test "report.html")} "report.html"]]))

(def ^:private own-host
  "An IP address or localhost, with any port."
  #"(?i)(localhost\.?|\d+(\.\d+){3}|\[[\da-f:.]+\])(:\d*)?")

(defn- refuse-foreign-host
  "A web site can point its own DNS name at this machine, and then read the store through
  a visitor's browser. The Rust programs have the same rule in `gossip_tls::host`."
  [app request]
  (if (re-matches own-host (get-in request [:headers "host"] "localhost"))
    (app request)
    {:status  403
     :headers {"Content-Type" "text/plain"}
     :body    "use localhost or an IP address instead of this host name\n"}))

(defn serve!
  "Runs Jepsen's web server until the JVM ends."
  [{:keys [host port]}]
  (let [run (get-in (cli/serve-cmd) ["serve" :run])]
    (with-redefs [web/app         (partial refuse-foreign-host web/app)
                  web/parse-time  parse-time
                  web/test-header (constantly (conj (web/test-header) [:th "Report"]))
                  web/test-row    (partial row-with-report web/test-row)
                  web/url         (partial link-to-existing-folder web/url)]
      (run {:options {:ip host, :port port}}))))
