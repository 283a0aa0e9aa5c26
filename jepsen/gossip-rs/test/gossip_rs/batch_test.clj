(ns gossip-rs.batch-test
  (:require
   [clojure.string :as str]
   [clojure.test :refer [are deftest is]]
   [gossip-rs.batch :as batch]))

(defn- execute
  "Runs a batch in which each command prints its words, and exits with its last."
  [lines]
  (let [code   (atom nil)
        run    (fn [words]
                 (pr words)
                 (parse-long (peek words)))
        output (with-out-str (reset! code (batch/execute! run lines)))]
    {:code @code, :lines (remove str/blank? (str/split-lines output))}))

(deftest each-command-is-followed-by-its-own-exit-code
  (is (= ["batch: ready"
          "[\"test\" \"1\"]" "batch: exit 1"
          "[\"test\" \"254\"]" "batch: exit 254"
          "[\"0\"]" "batch: exit 0"]
         (:lines (execute [" test  1\r" "" "test 254" "0"])))))

(deftest a-command-is-reported-before-the-next-line-is-read
  (let [lines (lazy-cat ["0"] (do (print "reading") ["1"]))]
    (is (= ["batch: ready" "[\"0\"]" "batch: exit 0" "reading[\"1\"]" "batch: exit 1"]
           (:lines (execute lines))))))

(deftest only-a-batch-whose-commands-all-pass-exits-with-0
  (are [lines code] (= code (:code (execute lines)))
    ["0" "0"]       0
    ["1" "255" "0"] 1
    ["2" "0"]       2
    ["254" "0"]     255
    []              2))
