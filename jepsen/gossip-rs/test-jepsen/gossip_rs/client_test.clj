(ns gossip-rs.client-test
  (:require [clojure.test :refer [deftest is testing]]
            [gossip-rs.client :as client]
            [gossip-rs.grpc :as grpc]
            [jepsen.client :as jepsen]
            [jepsen.util :as util])
  (:import (com.google.protobuf Any)
           (com.google.rpc ErrorInfo Status)
           (io.grpc Metadata Metadata$Key StatusRuntimeException)
           (java.net ConnectException)))

(defn- refusal
  [reason definite]
  (let [info (-> (ErrorInfo/newBuilder) (.setReason reason) (.setDomain "gossip-rs") (.putMetadata "definite" definite) .build)]
    (StatusRuntimeException. (.withDescription io.grpc.Status/UNAVAILABLE "why")
                             (doto (Metadata.)
                               (.put (Metadata$Key/of "grpc-status-details-bin" Metadata/BINARY_BYTE_MARSHALLER)
                                     (.toByteArray (-> (Status/newBuilder) (.addDetails (Any/pack info)) .build)))))))

(defn- outcome
  "How an operation ends whose call fails so; `earlier`: requests that have no answer yet."
  [f error & {:as earlier}]
  (let [test {:nodes ["n1"], :contract (delay nil), :stopped (atom {}), :sent (atom {}), :unanswered (atom earlier), :client-faults (atom {}), :concurrency 1, :lease-ms 2000
              :ask-elsewhere #{:stopping}}]
    (with-redefs [client/call-node (fn [& _] (let [data (grpc/error-data error)] (throw (ex-info "" data error))))
                  util/relative-time-nanos (constantly 0)]
      (jepsen/invoke! (client/->Client "n1" {}) test {:process 0, :type :invoke, :f f, :value {:run "r", :shard "r-1", :op-id "a", :node "n1"}}))))

(deftest only-the-services-own-word-makes-a-failure
  (is (= [:fail [:lease-held "why"]] ((juxt :type :error) (outcome :acquire (refusal "LEASE_HELD" "true")))))
  (is (= [:info [:leadership-lost "why"]] ((juxt :type :error) (outcome :acquire (refusal "LEADERSHIP_LOST" "false")))))
  (is (= [:info [:transport "UNAVAILABLE torn"]] ((juxt :type :error) (outcome :acquire (.asRuntimeException (.withDescription io.grpc.Status/UNAVAILABLE "torn"))))))
  (testing "a node that took nothing says nothing of an earlier try"
    (is (= [:fail :info] (for [earlier [{} {"a" {}}]] (:type (outcome :acquire (refusal "STOPPING" "true") earlier)))))
    (is (= :fail (:type (outcome :acquire (refusal "LEASE_HELD" "true") {"a" {}})))))
  (testing "a read has no effect, and what never left this machine has none either"
    (is (= :fail (:type (outcome :read-shard (.asRuntimeException io.grpc.Status/UNAVAILABLE)))))
    (is (:never-sent? (grpc/error-data (.asRuntimeException (.withCause io.grpc.Status/UNAVAILABLE (RuntimeException. (ConnectException.)))))))))

(deftest a-holder-stops-early-by-the-planned-margin
  (let [test {:nodes ["n1"], :stopped (atom {}), :sent (atom {}), :unanswered (atom {}), :client-faults (atom {}), :concurrency 1
              :drift-margin-ppm 250000}]
    (with-redefs [client/call-node         (constantly {:granted-ms 1000, :deadline-ms 3000})
                  util/relative-time-nanos (constantly 7)]
      (doseq [f [:acquire :claim :renew]]
        (is (= 1500000007 (-> (client/->Client "n1" {}) (jepsen/invoke! test {:process 0, :f f, :value {:op-id "a"}}) :value :believed-until)))))))

(deftest the-history-has-only-the-counts-of-its-format
  (let [test   {:nodes ["n1"], :stopped (atom {}), :sent (atom {}), :unanswered (atom {}), :client-faults (atom {}), :concurrency 1}
        counts {:active 1, :parked 2, :done 3, :split 4, :cancelled 5}]
    (with-redefs [client/call-node         (constantly {:run {:status :active, :roots 6, :counts (assoc counts :skipped 1)}})
                  util/relative-time-nanos (constantly 0)]
      (is (= counts (-> (client/->Client "n1" {}) (jepsen/invoke! test {:process 0, :f :create-run, :value {:op-id "a"}}) :value :counts))))))

(deftest ids-survive-as-a-token
  (is (= [1 4000000012] (client/token->ids (client/ids->token [1 4000000012]))))
  (is (thrown-with-msg? Exception #"no list of ids" (client/token->ids "0000"))))

(deftest a-section-that-was-overstayed-accuses-nobody
  (let [section (fn [& times] (let [times (atom times)] (client/section {:value {:believed-until 100, :hold-ms 0}} #(ffirst (swap-vals! times next)))))]
    (is (= [:ok 10 90] ((juxt :type (comp :entered :value) (comp :left :value)) (section 10 90))))
    (is (= :fail (:type (section 10 100))))))
