(ns gossip-rs.checker.findings-test
  (:require
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.checker.findings :as findings]))

(defn- findings
  [results & history]
  (findings/findings [:linearizable :elle :own] results history))

(deftest every-violation-is-passed-on
  (let [violation #(hash-map :id %, :message "m", :at [1])
        credited  #(assoc (violation %1) :checker %2)]
    (is (= [] (:found (findings {:elle {:valid? true, :violations []}}))))
    (is (= [(credited "L" "Knossos") (credited "S8" "own")]
           (:found (findings {:linearizable {:violations [(violation "L")]}
                              :own          {:violations [(violation "S8")]}}))))
    (is (= [(credited "S6" "harness")]
           (:found (findings {} {:f :heal, :error [:not-serving "m"], :index 1}))))
    (is (= ["n1 died"] (:violations (findings {:nodes {:wrong ["n1 died"]}}))))))

(deftest harness-problems-are-doubts
  (is (= ["1 operations ended in an unexpected error: hung"]
         (:doubts (findings {} {:process :nemesis, :unexplained? true, :error [:failed "hung"]}))))
  (is (= ["healing: n1 is unreachable"]
         (:doubts (findings {} {:f :heal, :error [:heal-failed "n1 is unreachable"]}))))
  (is (= ["not monitored" "1 operations ended in java.lang.Exception"]
         (:doubts (findings {:nodes {:unseen ["not monitored"]}}
                            {:process 3, :exception {:via [{:type 'java.lang.Exception}]}}))))
  (is (= ["the nodes' logs were not checked: it did not finish: stack"]
         (:doubts (findings {:nodes {:valid? :unknown, :error "stack"}})))))

(deftest each-checker-has-its-own-row
  (let [rows #(map (juxt :name :valid? :detail) (:checkers (findings %)))]
    (is (= [["Knossos" :unknown "timed out"]
            ["Elle" :unknown "it did not finish: stack"]
            ["own" false "3 checks"]]
           (rows {:linearizable {:valid? :unknown, :cause "timed out"}
                  :elle         {:valid? :unknown, :error "stack\n  at a frame"}
                  :own          {:valid? false, :summary "3 checks"}})))
    (testing "a composed checker shows only its part that failed"
      (let [registers {:valid?  false
                       :results {"a" {:valid? true}, "b" {:valid? false, :op {:value 7}}}}
            composed  {:valid? false, :counts (sorted-map "a" 1), :linear registers}]
        (is (= ["own" false "linear: b: {:op {:value 7}}"] (last (rows {:own composed}))))))
    (testing "a checker that did not run does not pass"
      (is (= [:unknown :unknown :unknown] (map second (rows {})))))))

(deftest substitutes-and-skipped-scans-are-named
  (is (= ["no netem"] (:notes (findings {} {:note "no netem"} {:note "no netem"}))))
  (is (= "why" (findings/scan-skipped [{:f :skip-scan, :value {:reason "why"}}])))
  (is (nil? (findings/scan-skipped [{:f :plant}]))))

(deftest only-completed-steps-of-the-schedule-count
  (let [step (fn [f value & [error]]
               [{:process :nemesis, :f f, :value value}
                {:process 0, :f :acquire}
                {:process :nemesis, :f f, :value [], :error error}])]
    (is (= {:planned 4, :executed 2, :ineffective 1}
           (findings/steps (for [f [:damage-disk :grow :shrink :grow]] {:f f})
                           (concat (step :damage-disk {})
                                   (step :shrink :damaged)
                                   (step :grow nil [:failed ""])
                                   (step :heal nil)))))))

(deftest the-executed-schedule-names-the-leader-that-was-hit
  (let [kill {:at 5, :f :kill, :value [[:leader "n1"]]}]
    (is (= [(assoc kill :value ["n3"]) kill]
           (findings/executed-schedule [kill kill]
                                       [{:step 0} {:step 0, :resolved ["n3"]}])))))

(deftest a-row-says-why-it-did-not-pass
  (let [row  #(peek (:checkers (findings {:own %})))
        idle {:valid? :unknown, :too-little-evidence? true}]
    (is (= "{:lost #{7}}" (:detail (row {:valid? false, :lost #{7}}))))
    (is (= ["S2"] (:violated (row {:valid? false, :violations [{:id "S2"} {:id "S2"}]}))))
    (is (= [true nil nil nil]
           (map (comp :too-little-evidence? row)
                [idle (assoc idle :error "bug") (assoc idle :valid? false) {:valid? :unknown}])))))
