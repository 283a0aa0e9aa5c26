(ns gossip-rs.hosts-test
  (:require
   [clojure.string :as str]
   [clojure.test :refer [are deftest is]]
   [gossip-rs.hosts :as hosts]))

(defn- letters
  [n]
  (str/join (repeat n "a")))

(deftest a-valid-name-is-its-own-id
  (let [names ["n1" "10.0.0.1" "DB_1.example.com" (letters 64)]]
    (is (= names (hosts/ids names)))))

(deftest other-names-get-valid-and-distinct-ids
  (are [names ids] (= ids (hosts/ids names))
    ["root@db1" "ssh://me@db2:2222"]   ["db1" "db2-2222"]
    ["fd00::1" "me@[fd00::2]" "::1"]   ["fd00-1" "fd00-2" "1"]
    ["fd00::1:2" "fd00:1::2"]          ["fd00-1-2" "fd00-1-2-2"]
    ["root@db" "me@db" "db" "db-2"]    ["db-3" "db-4" "db" "db-2"]
    ["сервер" "::" "a/../b"]           ["node" "node-2" "a-b"]
    [(letters 70) (letters 71)]        [(letters 64) (str (letters 62) "-2")]))

(deftest an-ipv6-address-has-brackets-only-in-an-endpoint
  (is (= ["10.0.0.1:7" "[fd00::1]:7"] (map #(hosts/endpoint % 7) ["10.0.0.1" "fd00::1"])))
  (is (= "me@fd00::1" (last (hosts/destination "me@[fd00::1]")))))
