(ns gossip-rs.checker.guarantees-test
  (:require
   [clojure.test :refer [deftest is]]
   [gossip-rs.checker.guarantees :as guarantees]
   [gossip-rs.fixtures :as fixtures]))

(defn- check
  [history]
  (guarantees/check {:drift-margin-ppm 100000} history))

(defn- violated
  [history]
  (set (map :id (:violations (check history)))))

(deftest correct-histories-have-no-violation
  (let [results (for [file (fixtures/good-files)]
                  [file (check (fixtures/read-history file))])]
    (is (< 50 (count results)))
    (doseq [[file result] results]
      (is (empty? (:violations result)) (str file)))
    (doseq [id [:S1 :S2 :S3 :S4]]
      (is (= #{true :unknown} (set (map (comp :valid? id second) results))) id))))

(def ^:private violations
  "The other bad histories are left to Knossos."
  {"S1" ["belief-outlives-takeover" "claim-takes-held-shard" "grant-before-deadline"
         "grant-over-renewal" "long-lease-forgotten" "renewed-belief-outlives-takeover"
         "same-worker-granted-twice" "section-in-anothers-belief" "sections-overlap"]
   "S2" ["complete-under-old-fence" "concurrent-grants-share-a-fence" "fence-goes-back"
         "fence-not-raised-on-takeover" "fence-reused-after-unpark"
         "renewal-of-old-fence" "stale-fence-accepted"]
   "S3" ["acquire-after-done" "acquire-after-split" "cancelled-run-with-held-shard"
         "checkpoint-after-cancel" "complete-and-split-both-win" "completed-twice"
         "done-reads-active" "done-run-with-parked-shard" "grant-after-cancel"
         "live-run-deleted" "register-after-end" "run-ends-twice"]
   "S4" ["children-overlap" "cut-elsewhere" "leaf-outside-of-roots" "read-shows-a-gap"
         "read-shows-an-overlap" "residual-drops-the-cut-key" "residual-overlaps" "roots-overlap"
         "split-drops-the-cut-key" "three-children-with-a-gap"]})

(deftest violations-are-found
  (doseq [[id names] violations
          name       names
          :let       [history (fixtures/bad-history (str id "-" name))]]
    (is (contains? (violated history) id) name)
    (is (false? (:valid? (check history))) name)))

(deftest an-empty-history-is-unknown
  (let [result (check [])]
    (is (= :unknown (:valid? result)))
    (is (= #{:unknown} (set (map (comp :valid? result) [:S1 :S2 :S3 :S4]))))))
