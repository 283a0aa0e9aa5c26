(ns gossip-rs.checker.backup-test
  (:require
   [clojure.test :refer [are deftest]]
   [gossip-rs.checker.backup :as backup])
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

(deftest missing-changed-and-extra-shards-differ
  (let [shard {:shard "s", :status :done}]
    (are [expected found n] (= n (count (backup/differences expected found)))
      [shard] [shard]                         0
      [shard] []                              1
      []      [shard]                         1
      [shard] [(assoc shard :status :active)] 1)))
