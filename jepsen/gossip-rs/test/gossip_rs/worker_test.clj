(ns gossip-rs.worker-test
  (:require
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.op :as op]
   [gossip-rs.random :as random]
   [gossip-rs.worker :as worker]))

(def ^:private grant
  {:shard          "main-1"
   :worker         "w3"
   :fence          4
   :start          "10000000"
   :end            "10000010"
   :cursor         "10000003"
   :ids            [7]
   :believed-until 9})

(def ^:private write
  (assoc (worker/lease-id grant) :op-id "a", :cursor "10000005", :ids [7 8]))

(defn- after
  "A worker after these completions, each given as [f type value error]."
  [& completions]
  (reduce (fn [worker [f type value error]]
            (worker/update-worker #{:fence-mismatch}
                                  worker
                                  {:f f, :value value}
                                  {:f f, :type type, :value value, :error error}))
          (assoc (worker/worker 3) :rng (random/rng 1), :run "main")
          completions))

(def ^:private acquired
  [:acquire :ok grant])

(deftest a-worker-holds-its-grant-until-it-loses-it
  (let [progress (comp (juxt :cursor :ids) :lease)]
    (is (= grant (:lease (after acquired))))
    (is (= ["10000005" [7 8]] (progress (after acquired [:checkpoint :ok write]))))
    (testing "a checkpoint without a response may have been stored"
      (is (= ["10000003" [7 8]] (progress (after acquired [:checkpoint :info write])))))
    (testing "a replayed grant is not a lease"
      (is (nil? (:lease (after acquired [:release :ok write] acquired)))))))

(deftest a-former-lease-is-used-for-stale-writes
  (is (nil? (op/stale-checkpoint (after acquired))))
  (doseq [end [[:release :ok write]
               [:release :info write]
               [:checkpoint :fail write [:fence-mismatch ""]]]
          :let [worker (after acquired end)]]
    (is (nil? (:lease worker)) (str end))
    (is (= 4 (:fence (:value (op/stale-checkpoint worker)))) (str end))))

(deftest only-parked-shards-are-unparked
  (let [parked [:park :ok write]]
    (is (= "main-1" (:shard (:value (op/unpark (after acquired parked))))))
    (is (nil? (op/unpark (after acquired parked [:skip :ok {:shard "main-1"}]))))))

(deftest a-reused-op-id-has-another-request
  (let [worker   (after acquired [:checkpoint :ok write])
        requests (set (map :value (:succeeded worker)))
        reused   (:value (op/reuse-op-id worker))]
    (is (contains? requests (:value (op/replay worker))))
    (is (not (contains? requests reused)))))

(deftest one-of-follows-its-weights
  (let [counts (frequencies (for [seed (range 1000)]
                              (op/one-of {:rng (random/rng seed)}
                                         9 (constantly :often)
                                         0 (constantly :never)
                                         1 (constantly :rarely))))]
    (is (nil? (:never counts)))
    (is (< 60 (:rarely counts) 140))))
