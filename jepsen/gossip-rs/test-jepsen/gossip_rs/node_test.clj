(ns gossip-rs.node-test
  (:require
   [clojure.java.io :as io]
   [clojure.test :refer [deftest is]]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.node :as node]))

(deftest a-replaced-program-gets-a-new-digest
  (fixtures/with-folder
    (fn [folder]
      (let [program     (doto (io/file folder "program") (spit "old"))
            replacement (doto (io/file folder "replacement") (spit "abc"))
            old         (node/digest program)]
        (.setLastModified replacement (.lastModified program))
        (is (.renameTo replacement program))
        (is (not= old (node/digest program)))
        (is (re-find #"^ba7816bf8f01cfea" (node/digest program)))))))
