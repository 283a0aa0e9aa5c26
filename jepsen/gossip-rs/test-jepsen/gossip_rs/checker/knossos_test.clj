(ns gossip-rs.checker.knossos-test
  (:require
   [clojure.java.io :as io]
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.checker.knossos :as knossos]
   [gossip-rs.fixtures :as fixtures]
   [knossos.wgl :as wgl])
  (:import
   (java.util.concurrent CountDownLatch TimeUnit)))

(defn- valid?
  [& calls]
  (:valid? (knossos/check (apply fixtures/sequential-history calls) 5000 nil)))

(defn- request
  [f worker clock more]
  {:f   f
   :in  (merge {:run "r", :shard "s", :worker worker, :op-id (str f worker clock)} more)
   :log {:index clock, :effect clock, :clock clock}})

(defn- grant
  "A lease of 100 ms."
  [worker fence clock]
  (assoc (request :acquire worker clock {})
         :out {:fence fence, :granted clock, :deadline (+ clock 100), :cursor nil}))

(defn- write
  [f fence clock & {:as more}]
  (request f "a" clock (assoc more :fence fence)))

(defn- refused
  [call reason]
  (assoc call :error [reason ""]))

(def ^:private held
  (grant "a" 1 10))

(deftest a-takeover-must-wait-for-the-deadline
  (is (true? (valid? held (grant "b" 2 110))))
  (is (false? (valid? held (grant "b" 2 109))))
  (is (true? (valid? held (write :release 1 20) (grant "b" 2 30))))
  (let [renewed (assoc (write :renew 1 50) :out {:granted 50, :deadline 150})]
    (is (false? (valid? held renewed (grant "b" 2 110))))))

(deftest a-write-needs-a-live-lease-and-the-current-fence
  (is (true? (valid? held (write :checkpoint 1 109 :cursor "05"))))
  (is (false? (valid? held (write :checkpoint 1 110 :cursor "05"))))
  (is (false? (valid? held (grant "b" 2 110) (write :checkpoint 1 120 :cursor "05"))))
  (is (false? (valid? held (write :complete 1 20) (grant "b" 2 200)))))

(deftest a-refusal-must-have-its-reason
  (doseq [[call reason expected] [[(request :acquire "b" 109 {}) :lease-held true]
                                  [(request :acquire "b" 110 {}) :lease-held false]
                                  [(request :acquire "b" 20 {}) :shard-terminal false]
                                  [(request :acquire "b" 20 {}) :shard-parked false]
                                  [(write :release 1 110) :lease-expired true]
                                  [(write :release 1 109) :lease-expired false]
                                  [(write :release 2 20) :fence-mismatch true]
                                  [(write :release 1 20) :fence-mismatch false]]]
    (is (= expected (valid? held (refused call reason))) (str reason " of " call))))

(deftest only-an-unanswered-request-explains-a-missing-fence
  (let [unanswered {:f :claim, :type :info, :in {:run "r", :worker "c", :op-id "c"}}
        blocked    (refused (request :acquire "b" 150 {}) :lease-held)]
    (is (false? (valid? held (grant "b" 3 300))))
    (is (true? (valid? held unanswered (grant "b" 3 300))))
    (is (true? (valid? held unanswered blocked)))
    (testing "but not a takeover of a known lease"
      (is (false? (valid? held unanswered (grant "b" 2 50)))))))

(deftest correct-histories-are-linearizable
  (doseq [file (concat (fixtures/good-files) (fixtures/released-files))]
    (is (empty? (:violations (knossos/check (fixtures/read-history file) 5000 nil)))
        (str file))))

(deftest recorded-violations-are-not-linearizable
  (doseq [name ["S1-grant-before-deadline" "S1-grant-over-renewal"
                "S2-fence-not-raised-on-takeover" "S2-stale-fence-accepted"
                "S3-acquire-after-done"]]
    (is (false? (:valid? (knossos/check (fixtures/bad-history name) 5000 nil))) name)))

(deftest an-anomaly-is-explained-and-drawn
  (fixtures/with-folder
    (fn [folder]
      (let [history     (fixtures/sequential-history held (grant "b" 2 50))
            [violation] (:violations (knossos/check history 5000 (io/file folder "knossos")))]
        (is (= "s: no order explains this acquire: the lease of a is live for another 60 ms"
               (:message violation)))
        (is (= [3] (:at violation)))
        (is (re-find #"<svg" (slurp (io/file folder (:picture violation)))))))))

(deftest an-empty-history-is-too-little-evidence
  (is (= [:unknown true] ((juxt :valid? :too-little-evidence?) (knossos/check [] 5000 nil)))))

(deftest each-shard-has-its-own-time-limit
  (let [stopped (CountDownLatch. 8)
        shards  (for [shard (map str (range 8))]
                  {:f :read-shard, :in {:shard shard}, :out {:status :active}})]
    (with-redefs [wgl/check (fn [_ _ state]
                              (while (:running? @state)
                                (Thread/sleep 5))
                              (.countDown stopped))]
      (is (= [:unknown false]
             ((juxt :valid? :too-little-evidence?)
              (knossos/check (apply fixtures/sequential-history shards) 20 nil))))
      (is (.await stopped 30 TimeUnit/SECONDS) "every search was started and stopped"))))
