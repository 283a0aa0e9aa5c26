(ns gossip-rs.checker.backup-test
  (:require
   [clojure.test :refer [are deftest]]
   [gossip-rs.checker.backup :as backup]
   [gossip-rs.fixtures :as fixtures])
  (:import
   (java.security MessageDigest)))

(deftest a-backup-is-complete-and-intact-or-not
  (let [body (.getBytes "gossip-rs backup 1\n{\"index\":7,\"bytes\":5}\nst\nte")
        file (vec (concat body (.digest (MessageDigest/getInstance "SHA-256") body)))]
    (are [bytes result] (= result (backup/inspect (byte-array bytes)))
      file                       {:index 7, :intact? true}
      (update file 42 bit-xor 1) {:index 7, :intact? false}
      (pop file)                 nil
      []                         nil)))

(defn- check
  "Checks a write in entry 7, a backup and a restore, with these changes."
  [backup restore]
  (let [result (backup/check
                 {}
                 (fixtures/sequential-history
                   {:f :checkpoint, :log {:index 7, :effect 7}}
                   {:f :backup, :out (merge {:node "n1", :index 7, :intact? true} backup)}
                   {:f     :restore
                    :error (:error restore)
                    :out   (merge {:original {:fence 9, :index 9}
                                   :restored {:fence 10, :index 10}}
                                  restore)}))]
    (cons (:valid? result) (map :id (:violations result)))))

(deftest each-fault-of-a-backup-or-restore-is-found
  (are [backup restore result] (= result (check backup restore))
    {}               {}                                  [true]
    {:index 6}       {}                                  [false "S8"]
    {:intact? false} {}                                  [false "S8"]
    {}               {:renewed [{:fence 9}]}             [false "S2"]
    {}               {:restored {:fence 9, :index 10}}   [false "S2"]
    {}               {:restored {:fence 10, :index 9}}   [false "S8"]
    {}               {:differences [{:shard "s"}]}       [false "S8"]
    {}               {:error [:not-done "did not serve"]} [:unknown]))

(deftest missing-changed-and-extra-shards-differ
  (let [shard {:shard "s", :status :done}]
    (are [expected found n] (= n (count (backup/differences expected found)))
      [shard] [shard]                         0
      [shard] []                              1
      []      [shard]                         1
      [shard] [(assoc shard :status :active)] 1)))
