(ns gossip-rs.guarantees-test
  "The second judge on the histories that every judge must agree on. It is short, and leaves many of the bad ones to the main judge; those that it
  must reject are named here."
  (:require [clojure.edn :as edn]
            [clojure.java.io :as io]
            [clojure.test :refer [deftest is testing]]
            [gossip-rs.guarantees :as guarantees]))

(def ^:private rules "The margin that the example histories were written for." {:drift-margin-ppm 100000})

(defn- history
  [file]
  (with-open [in (java.io.PushbackReader. (io/reader file))]
    (vec (take-while #(not= ::end %) (repeatedly #(edn/read {:eof ::end, :default (fn [_ op] op)} in))))))

(defn- violated
  "The ids of what a file violates."
  [file]
  (set (for [[id {:keys [valid?]}] (guarantees/judge rules (history file)), :when (false? valid?)] id)))

(deftest a-service-that-keeps-its-promises-is-not-accused
  (let [files (.listFiles (io/file "../../histories/good"))]
    (is (< 50 (count files)))
    (doseq [file files] (is (= #{} (violated file)) (str file)))))

(deftest broken-promises-are-seen
  (doseq [[id names]
          {:S1 ["belief-outlives-takeover" "claim-takes-held-shard" "grant-before-deadline" "grant-over-renewal" "long-lease-forgotten"
                "renewed-belief-outlives-takeover" "same-worker-granted-twice" "sections-overlap"]
           :S2 ["complete-under-old-fence" "concurrent-grants-share-a-fence" "fence-goes-back" "fence-not-raised-on-takeover"
                "fence-reused-after-unpark" "renewal-of-old-fence" "stale-fence-accepted"]
           :S3 ["acquire-after-done" "acquire-after-split" "cancelled-run-with-held-shard" "checkpoint-after-cancel" "complete-and-split-both-win"
                "completed-twice" "done-reads-active" "done-run-with-parked-shard" "grant-after-cancel" "live-run-deleted" "register-after-end"
                "run-ends-twice"]
           :S4 ["children-overlap" "cut-elsewhere" "leaf-outside-of-roots" "read-shows-a-gap" "read-shows-an-overlap" "residual-drops-the-cut-key"
                "residual-overlaps" "split-drops-the-cut-key" "three-children-with-a-gap"]}
          file names]
    (is (contains? (violated (io/file "../../histories/bad" (str (name id) "-" file ".edn"))) id) (str id " " file))))

(deftest beliefs-count-only-while-clocks-are-sane
  (let [ops  (history (io/file "../../histories/bad/S1-belief-outlives-takeover.edn"))
        skew (fn [rate] (guarantees/judge rules (into [{:process :nemesis, :type :info, :f :skew, :value {"n1" {:wall-ms 0, :rate-ppm rate}}, :time 0}] ops)))]
    (is (false? (:valid? (:S1 (skew 1050000)))))
    (is (not (false? (:valid? (:S1 (skew 1200000))))))))

(deftest nothing-is-no-pass
  (testing "and names what had nothing to check"
    (is (= #{:unknown} (set (map :valid? (vals (guarantees/judge rules []))))))))

(deftest the-checker-has-its-own-verdict
  (let [verdict #(:valid? (guarantees/check rules (history %)))]
    (is (false? (verdict "../../histories/bad/S2-fence-goes-back.edn")))
    (is (= :unknown (:valid? (guarantees/check rules []))))
    (is (= #{true :unknown} (set (map verdict (.listFiles (io/file "../../histories/good"))))))))
