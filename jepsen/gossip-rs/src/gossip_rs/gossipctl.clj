(ns gossip-rs.gossipctl
  "Runs `gossipctl` on the control machine. It contains the real client library,
  with its retries and its failover between nodes."
  (:require
   [clojure.java.io :as io]
   [gossip-rs.certs :as certs]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.programs :as programs])
  (:import
   (java.io Closeable)
   (java.util Map)
   (java.util.concurrent BlockingQueue LinkedBlockingQueue TimeUnit)))

(defn program
  "Its path, or nil if it is not installed."
  [{:keys [bin]}]
  (let [path (programs/beside (or bin programs/worker) "gossipctl")]
    (when (programs/executable? path)
      path)))

(defrecord Command [^Process process lines]
  Closeable
  (close [_]
    (.destroyForcibly process)))

(defn- builder
  ^ProcessBuilder [test nodes arguments]
  (let [command (list* (program test)
                       "--json"
                       "--endpoints" (connection/endpoints test nodes)
                       arguments)
        builder (programs/detached command)]
    (doto (.environment builder)
      (.clear)
      (.putAll ^Map (or (certs/client-environment test) {})))
    (-> builder
        (.directory (some-> (:certs test) io/file))
        (.redirectErrorStream true))))

(defn start!
  "Starts a command that tries `nodes` in order. Closing the result kills it."
  ^Closeable [test nodes arguments]
  (let [process (.start (builder test nodes arguments))
        lines   (LinkedBlockingQueue.)]
    (future
      (try
        (with-open [reader (io/reader (.getInputStream process))]
          (run! #(.add lines %) (line-seq reader)))
        (finally
          (.add lines :end))))
    (->Command process lines)))

(defn run-to-end!
  "Runs a command that ends by itself. Returns its :exit code and its :output."
  [test nodes arguments]
  (let [process (.start (builder test nodes arguments))
        output  (slurp (.getInputStream process))]
    {:exit (.waitFor process), :output output}))

(defn await-line
  "Reads the command's output until a line matches `pred`, and returns true. It
  returns false if the output ends first, or after `ms` milliseconds."
  [{:keys [^BlockingQueue lines]} ms pred]
  (let [deadline (+ (System/currentTimeMillis) ms)]
    (loop []
      (let [remaining (long (- deadline (System/currentTimeMillis)))
            line      (.poll lines remaining TimeUnit/MILLISECONDS)]
        (cond
          (not (string? line)) false
          (pred line)          true
          :else                (recur))))))
