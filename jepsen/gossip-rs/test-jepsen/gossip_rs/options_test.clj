(ns gossip-rs.options-test
  (:require [clojure.string :as str]
            [clojure.test :refer [deftest is]]
            [gossip-rs.containers :as containers]
            [gossip-rs.options :as options]
            [gossip-rs.verify :as verify]))

(defn- understood
  "The options of a command line, or why it is refused. Five nodes are there, and all of a build."
  [line & {:keys [contract scanner silent], :or {contract "descriptors", scanner "bin/run"}}]
  (with-redefs [containers/await-ssh (fn [nodes _] (filter (set silent) nodes))
                containers/address   #(when (re-matches #"n\d" %) "address")
                verify/contract      (constantly contract)
                verify/scanner       (constantly scanner)
                verify/plan          #(if (= "nonsense" (:workload %)) {:refused "--workload nonsense: no such name"} %)]
    (let [[command & arguments] (str/split line #" ")]
      (try (update (options/understood command (concat (when (str/starts-with? command "test") ["--bin" "bin/run"]) arguments)) :plans vec)
           (catch clojure.lang.ExceptionInfo e (ex-message e))))))

(deftest what-people-type-is-understood
  (let [{:keys [nodes concurrency time-limit rate plans]} (understood "test --workload lease-exclusivity --nemesis pause-random-node")]
    (is (= [["n1" "n2" "n3" "n4" "n5"] 10 60 40.0] [nodes concurrency time-limit rate]))
    (is (= [["lease-exclusivity" "pause-random-node"]] (map (juxt :workload :nemesis) plans))))
  (is (= [["n1" "n2" "n3"] 6] ((juxt :nodes :concurrency) (understood "test --nodes 3 --concurrency 2n"))))
  (is (= [7 7] (for [flag ["--seed" "--test-seed"]] (:test-seed (first (:plans (understood (str "test " flag " 7"))))))))
  (is (= 3 (count (distinct (map :test-seed (:plans (understood "test --test-count 3"))))))))

(deftest all-means-every-workload-under-every-nemesis-that-needs-one-build
  (let [pairs (map (juxt :workload :nemesis) (:plans (understood "test-all --nodes 3")))]
    (is (= 156 (count pairs) (count (distinct pairs)))))
  (is (= 13 (count (:plans (understood "test-all --workload full-lifecycle"))))))

(deftest what-makes-no-sense-is-refused-by-name
  (doseq [[line why] {"test --workload nonsense"      #"--workload nonsense: no such name"
                      "test --nodes n1,n1,n2"         #"named more than once"
                      "test --nodes n1,n2,elsewhere"  #"no such host: elsewhere"
                      "test --time-limit 0"           #"must be a whole number from 1"
                      "test --planner 3"              #"must be a whole number from 1 to 2"
                      "test --nemesis-interval 0"     #"must be a number from 0.1"
                      "test --old-bin nowhere"        #"is no executable file"
                      "test --workload full-lifecycle --concurrency 1" #"needs at least 2"
                      "test more"                     #"more: no option"
                      "test --help"                   #"lease-exclusivity"}]
    (is (re-find why (str (understood line))) line)))

(deftest what-a-build-lacks-is-named
  (is (re-find #"no gossip_descriptors.bin" (understood "test" :contract nil)))
  (doseq [line ["test --workload scan-exactly-once" "test-all"]]
    (is (re-find #"needs gossip-scan" (understood line :scanner "nowhere")) line))
  (is (map? (understood "test" :scanner "nowhere"))))

(deftest containers-are-found-by-their-network
  (is (= "10.57.0.13" (containers/container "n3" "10.57.0" ["10.57.0.1"])))
  (is (nil? (containers/container "n3" "10.57.0" ["192.0.2.1"])))
  (is (nil? (containers/container "n7" "10.57.0" ["10.57.0.1"])))
  (is (= "10.9.8" (containers/net-in "A=1\nexport GOSSIP_NET='10.9.8'\n"))))

(deftest a-run-never-takes-fewer-nodes-than-exist
  (is (re-find #"^no SSH on n3, n5 within 60 s" (understood "test" :silent ["n3" "n5"])))
  (is (map? (understood "test --nodes 3" :silent ["n5"]))))
