(ns gossip-rs.store-times
  "Keeps one format for the time in a run's folder name, such as 20270107T101530.250Z.

  Jepsen has changed to a format with colons. It cannot read or serve a run that has
  the earlier one, and would sort the two kinds in the wrong order."
  (:require
   [jepsen.store :as store]
   [jepsen.store.format :as store.format]
   [jepsen.web :as web])
  (:import
   (java.time OffsetDateTime)
   (java.time.format DateTimeFormatter DateTimeParseException)
   (org.fressian.handlers ILookup ReadHandler)))

(def ^:private ^DateTimeFormatter formatter
  (DateTimeFormatter/ofPattern "uuuuMMdd'T'HHmmss.SSSXX"))

(defn- parse
  "Jepsen's web pages also pass times in its own format."
  [^String text]
  (try
    (OffsetDateTime/parse text formatter)
    (catch DateTimeParseException _
      (OffsetDateTime/parse text))))

(defn- folder-name
  [time]
  (if (string? time)
    time
    (.format formatter time)))

(defn- wrap-path
  [path]
  (fn [test & names]
    (apply path (update test :start-time folder-name) names)))

(defn- wrap-read-handlers
  [^ILookup handlers]
  (let [date-time (reify ReadHandler
                    (read [_ reader _ _]
                      (parse (.readObject reader))))]
    (reify ILookup
      (valAt [_ tag]
        (if (= "date-time" tag)
          date-time
          (.valAt handlers tag))))))

(defn install!
  []
  (alter-var-root #'store/path wrap-path)
  (alter-var-root #'store.format/fressian-read-handlers wrap-read-handlers)
  (alter-var-root #'web/parse-time (constantly parse)))
