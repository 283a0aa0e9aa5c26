(ns gossip-rs.nemesis-test
  (:require [clojure.test :refer [deftest is]]
            [gossip-rs.membership :as membership]
            [gossip-rs.nemesis :as gnemesis]
            [jepsen.nemesis :as nemesis]))

(def ^:private nodes ["n1" "n2" "n3" "n4" "n5"])

(deftest a-step-that-aims-at-the-leader-meets-whoever-leads
  (is (= {:cut [:isolate "n3"], :how :drop} (gnemesis/concrete {:cut [:isolate [:leader "n1"]], :how :drop} (constantly "n3"))))
  (is (= ["n1" "n2"] (gnemesis/concrete [[:leader "n1"] "n2"] (constantly nil))) "nobody leads")
  (is (= {"n1" {:wall-ms -5}} (gnemesis/concrete {"n1" {:wall-ms -5}} #(throw (ex-info "nobody asked" {}))))))

(deftest cuts-stop-what-they-say
  (is (= #{["n1" "n3"] ["n3" "n1"] ["n2" "n3"] ["n3" "n2"]} (set (gnemesis/links [:halves ["n3"]] (take 3 nodes)))))
  (is (= 8 (count (gnemesis/links [:isolate "n2"] nodes))))
  (is (= [["n1" "n2"] ["n3" "n2"]] (gnemesis/links [:deaf "n2"] (take 3 nodes))))
  (is (= [["n2" "n1"] ["n2" "n3"]] (gnemesis/links [:mute "n2"] (take 3 nodes))))
  (is (= #{["n1" "n3"] ["n3" "n1"]} (set (gnemesis/links [:bridge "n2"] (take 3 nodes)))) "n2 sees both, which do not see each other"))

(deftest filters-count-what-they-met
  (is (= ["-A" "INPUT" "-s" "10.0.0.1" "-j" "DROP" "-w"] (gnemesis/rule "10.0.0.1" :drop false)))
  (is (= ["-A" "INPUT" "-s" "10.0.0.1" "-p" "tcp" "-j" "REJECT" "--reject-with" "tcp-reset" "-w"] (gnemesis/rule "10.0.0.1" [:tear 300] false)))
  (is (= ["-A" "INPUT" "-s" "10.0.0.1" "-p" "tcp" "--dport" "7000" "-j" "DROP" "-w"] (gnemesis/rule "10.0.0.1" :drop true))
      "a one-way cut spares the connections that the receiver opened")
  (is (= 17 (gnemesis/packets (str "Chain INPUT (policy ACCEPT 900 packets, 80 bytes)\n    pkts      bytes target     prot opt in     out\n"
                                   "      12     1200 DROP       all  --  *      *\n       5      300 REJECT     tcp  --  *      *\n")))))

(deftest a-step-that-met-nothing-says-so
  (let [test {:client-faults (atom {"n1" :hang}), :spoiled (atom 0), :lease-ms 2000}
        step #(nemesis/invoke! (gnemesis/->Nemesis) test {:process :nemesis, :type :info, :f :stop-client-fault, :value nil})]
    (is (= [:no-effect "no client met the fault"] (:error (step))))
    (is (= {} @(:client-faults test)))
    (reset! (:spoiled test) 1)
    (is (nil? (:error (step))))))

(deftest no-data-is-destroyed-until-the-last-replacement-votes
  (let [test {:nodes nodes, :cluster (atom {}), :partitioned? (atom false), :lease-ms 2000}]
    (with-redefs [membership/await-voters! (fn [& _] (throw (ex-info "n2 did not vote" {})))]
      (doseq [op [{:f :damage-disk, :value {:node "n1", :how [:flip 1]}}
                  {:f :shrink, :value ["n1"]}]]
        (is (= [:skipped "n2 did not vote"] (:error (nemesis/invoke! (gnemesis/->Nemesis) test op))))))
    (is (= {} @(:cluster test)))))
