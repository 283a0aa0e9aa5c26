(ns gossip-rs.client-test
  (:require
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.client :as client]
   [gossip-rs.client.api :as api]
   [gossip-rs.client.connection :as connection]
   [gossip-rs.grpc :as grpc]
   [gossip-rs.part.leases :as leases]
   [jepsen.client :as jepsen])
  (:import
   (com.google.protobuf Any)
   (com.google.rpc ErrorInfo)
   (io.grpc Metadata Metadata$Key Status)
   (java.net ConnectException)))

(defn- refusal
  [reason metadata]
  (let [info    (-> (ErrorInfo/newBuilder) (.setReason reason) (.putAllMetadata metadata) .build)
        details (-> (com.google.rpc.Status/newBuilder) (.addDetails (Any/pack info)) .build)
        key     (Metadata$Key/of "grpc-status-details-bin" Metadata/BINARY_BYTE_MARSHALLER)]
    (.asRuntimeException (.withDescription Status/UNAVAILABLE "why")
                         (doto (Metadata.) (.put key (.toByteArray details))))))

(def ^:private definite {"definite" "true"})

(def ^:private reset
  (.asRuntimeException (.withDescription Status/UNAVAILABLE "reset")))

(defn- invoke
  "Invokes operations on one client. `respond` maps a node to its response or to a
  gRPC exception."
  [respond & ops]
  (let [test   {:nodes            ["n1" "n2" "n3"]
                :concurrency      1
                :drift-margin-ppm 250000
                :ask-elsewhere    #{:stopping :not-leader}}
        client (jepsen/open! (client/client {}) test "n1")]
    (with-redefs [connection/call (fn [_ node & _]
                                    (let [response (respond node)]
                                      (if (map? response)
                                        response
                                        (throw (grpc/exception->error response)))))]
      (try
        (mapv #(jepsen/invoke! client test (merge {:process 0, :first-sent 7} %)) ops)
        (finally
          (jepsen/close! client test))))))

(defn- outcome
  [op error]
  (let [op (assoc op :value {:op-id "a", :node "n1"})]
    ((juxt :type :error) (first (invoke (constantly error) op)))))

(deftest a-mutation-fails-only-on-a-definite-error
  (is (= [:fail [:lease-held "why"]] (outcome {:f :acquire} (refusal "LEASE_HELD" definite))))
  (is (= [:info [:leadership-lost "why"]]
         (outcome {:f :acquire} (refusal "LEADERSHIP_LOST" {"definite" "false"}))))
  (is (= [:info [:transport "UNAVAILABLE reset"]] (outcome {:f :acquire} reset)))
  (testing "a transient error says nothing about an earlier try"
    (doseq [reason ["STOPPING" "OVERLOADED"]]
      (is (= :fail (first (outcome {:f :acquire} (refusal reason definite)))))
      (is (= :info (first (outcome {:f :acquire, :retry? true} (refusal reason definite))))))
    (is (= :fail (first (outcome {:f :acquire, :retry? true} (refusal "LEASE_HELD" definite))))))
  (testing "a read has no effect, and neither has a request that was never sent"
    (is (= :fail (first (outcome {:f :read-shard} reset))))
    (let [refused (.withCause Status/UNAVAILABLE (RuntimeException. (ConnectException.)))]
      (is (= :fail (first (outcome {:f :acquire} (.asRuntimeException refused))))))))

(deftest the-client-finds-the-leader-and-records-who-responded
  (let [release {:f :release, :value {:op-id "a"}}
        results #(map (juxt :type :node) (invoke % release release))]
    (is (= [[:ok "n3"] [:ok "n3"]]
           (results {"n1" (refusal "NOT_LEADER" (assoc definite "leader" "n3")), "n3" {}})))
    (is (= [[:info "n1"] [:ok "n2"]] (results {"n1" reset, "n2" {}}))
        "after a lost response, the retry goes to another node")))

(deftest a-holder-stops-early-by-the-drift-margin
  (doseq [f [:acquire :claim :renew]
          :let [[op] (invoke (constantly {:granted-ms 1000, :deadline-ms 3000}) {:f f})]]
    (is (= 1500000007 (:believed-until (:value op))))))

(deftest the-history-has-only-the-counts-of-its-format
  (let [counts {:active 1, :parked 2, :done 3, :split 4, :cancelled 5}
        [op]   (invoke (constantly {:run {:counts (assoc counts :skipped 1)}})
                       {:f :create-run})]
    (is (= counts (:counts (:value op))))))

(deftest ids-survive-as-a-token
  (is (= [1 4000000012] (api/token->ids (api/ids->token [1 4000000012]))))
  (is (thrown-with-msg? Exception #"not a list of ids" (api/token->ids "0000"))))

(deftest a-section-that-outlasts-the-belief-fails
  (let [section (fn [& times]
                  (let [times (atom times)]
                    (leases/section #(ffirst (swap-vals! times next))
                                    {:value {:believed-until 100, :hold-ms 0}})))]
    (is (= [10 90] ((juxt :entered :left) (:value (section 10 90)))))
    (is (= [:ok :fail] [(:type (section 10 90)) (:type (section 10 100))]))))
