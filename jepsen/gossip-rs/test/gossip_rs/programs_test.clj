(ns gossip-rs.programs-test
  (:require
   [clojure.java.io :as io]
   [clojure.test :refer [deftest is]]
   [gossip-rs.containers :as containers]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.programs :as programs]))

(deftest installed-programs-are-found-without-a-build
  (fixtures/with-folder
    (fn [folder]
      (doto (io/file folder "gossip-verify")
        (spit "")
        (.setExecutable true))
      (with-redefs [programs/repo (io/file folder "checkout")]
        (is (= folder (programs/find-dir nil (str "/nowhere::" folder))))
        (is (= (io/file folder "checkout/target/release") (programs/find-dir "" "/nowhere")))
        (is (= (io/file folder "checkout/bin") (programs/find-dir "bin" (str folder))))
        (is (= (io/file "/opt/bin") (programs/find-dir "/opt/bin" (str folder))))))))

(deftest each-cluster-has-its-own-store
  (is (= ["store" "store" "store-2"] (map containers/store-folder [nil "1" "2"]))))

(deftest containers-are-found-by-their-network
  (is (= "10.57.0.13" (containers/container "n3" "10.57.0" ["10.57.0.1"])))
  (is (nil? (containers/container "n3" "10.57.0" ["192.0.2.1"])))
  (is (nil? (containers/container "n7" "10.57.0" ["10.57.0.1"])))
  (is (= "10.9.8" (containers/parse-network "A=1\nexport GOSSIP_NET='10.9.8'\n"))))
