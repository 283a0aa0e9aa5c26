;; The suite needs Java 25. If the default one is older, this finds a newer one.
(defn- java-version
  [command]
  (try
    (let [process (-> (ProcessBuilder. [command "-version"])
                      (.redirectErrorStream true)
                      (.start))]
      (some->> (slurp (.getInputStream process))
               (re-find #"version \"(\d+)")
               second
               Long/parseLong))
    (catch java.io.IOException _
      nil)))

(def ^:private java
  (some #(when (and % (<= 25 (or (java-version %) 0))) %)
        (concat [(System/getenv "JAVA_CMD")
                 (some-> (System/getenv "JAVA_HOME") (str "/bin/java"))
                 "java"]
                (for [jvm (sort (.listFiles (java.io.File. "/usr/lib/jvm")))]
                  (str jvm "/bin/java")))))

(def ^:private without-jepsen
  "The dependencies that Maven Central has."
  '[[org.clojure/clojure "1.12.8"]
    [io.grpc/grpc-netty-shaded "1.86.0"]
    [io.grpc/grpc-stub "1.86.0"]
    [com.google.protobuf/protobuf-java "4.37.1"]
    ;; For google.rpc.Status and ErrorInfo.
    [com.google.api.grpc/proto-google-common-protos "2.85.0"]])

(defproject gossip-rs "0.1.0"
  :description "Jepsen tests for gossip-rs"
  :license {:name "Apache-2.0"}
  :dependencies ~(conj without-jepsen '[jepsen "0.3.17"])
  :main gossip-rs.main
  ;; If it is nil, gossip-rs.main explains what is missing.
  :java-cmd ~java
  :test-paths ["test" "test-jepsen"]
  :jvm-opts [~(str "-Xmx" (or (not-empty (System/getenv "JEPSEN_HEAP")) "4g"))
             "-Djava.awt.headless=true"
             "-XX:-OmitStackTraceInFastThrow"
             ;; Without these, newer JDKs print warnings about Netty and protobuf.
             "-Dsun.misc.unsafe.memory.access=allow"
             "--enable-native-access=ALL-UNNAMED"
             "-Dio.grpc.netty.shaded.io.netty.noUnsafe=true"
             ;; The nodes often share this machine. Further optimization and a
             ;; concurrent collector would take CPU time from them.
             "-XX:TieredStopAtLevel=1"
             "-XX:+UseSerialGC"
             ;; The checkers share thread pools, which can deadlock with two.
             "-XX:ActiveProcessorCount=8"]
  :aliases {"reflection" ["run" "-m" "gossip-rs.reflection"]}
  ;; `lein with-profile pure test` runs the tests that do not need Jepsen.
  :profiles {:pure {:dependencies ~(with-meta without-jepsen {:replace true})
                    :test-paths ^:replace ["test"]}})
