(ns gossip-rs.checker.knossos-test
  (:require
   [clojure.edn :as edn]
   [clojure.java.io :as io]
   [clojure.test :refer [deftest is]]
   [gossip-rs.checker.guarantees :as guarantees]
   [gossip-rs.checker.knossos :as knossos]
   [gossip-rs.fixtures :as fixtures]
   [knossos.wgl :as wgl])
  (:import
   (java.util.concurrent CountDownLatch TimeUnit)))

(defn- grant
  "A lease of 100 ms."
  [worker fence clock]
  {:f   :acquire
   :in  {:run "r", :shard "s", :worker worker, :op-id worker}
   :out {:fence fence, :granted clock, :deadline (+ clock 100), :cursor nil}})

(def ^:private held
  (grant "a" 1 10))

(deftest correct-histories-are-linearizable
  (doseq [file (concat (fixtures/good-files) (fixtures/released-files))]
    (is (empty? (:violations (knossos/check (fixtures/read-history file) 5000 nil)))
        (str file))))

(deftest each-example-of-a-violation-is-found
  (doseq [file  (fixtures/bad-files)
          ;; One request with effects on two shards violates only S5.
          :when (re-find #"/S[12347]-(?!one-lost-claim)" (str file))
          :let  [history (fixtures/read-history file)]]
    (is (or (seq (:violations (knossos/check history 5000 nil)))
            (seq (:violations (guarantees/check {:drift-margin-ppm 100000} history))))
        (str file))))

(deftest an-anomaly-is-explained-and-drawn
  (fixtures/with-folder
    (fn [folder]
      (let [history     (fixtures/sequential-history held (grant "b" 2 50))
            [violation] (:violations (knossos/check history 5000 folder))]
        (is (= "s: no order explains this acquire: it must be refused with lease-held"
               (:message violation)))
        (is (= [3] (:at violation)))
        (is (re-find #"<svg" (slurp (io/file folder (:picture violation)))))))))

(deftest a-refused-try-does-not-explain-an-effect-in-its-own-entry
  (let [refused (-> (select-keys held [:f :in])
                    (assoc :error [:lease-held ""], :log {:index 1, :effect 0, :clock 10}))
        renewal {:f   :renew
                 :in  {:run "r", :shard "s", :worker "a", :fence 1, :op-id "renewal"}
                 :log {:index 2, :effect 2, :clock 20}}
        retry   (assoc held :log {:index 3, :effect 1, :clock 30})
        valid?  #(:valid? (knossos/check (fixtures/sequential-history % renewal retry) 5000 nil))]
    (is (true? (valid? (assoc held :log {:index 1, :effect 1, :clock 10}))))
    (is (false? (valid? refused)))))

(deftest the-history-of-each-shard-is-stored
  (fixtures/with-folder
    (fn [folder]
      (let [read {:f :read-shard, :in {:shard "a/b"}, :out {:status :active}}
            file (io/file folder "histories/knossos/a_b.edn")]
        (knossos/check (fixtures/sequential-history read) 5000 folder)
        (is (= ["a/b"] (for [op    (edn/read-string (str "[" (slurp file) "]"))
                             :when (= :ok (:type op))]
                         (:shard (:response (:value op))))))))))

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
