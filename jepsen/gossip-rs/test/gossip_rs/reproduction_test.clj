(ns gossip-rs.reproduction-test
  (:require
   [clojure.test :refer [deftest is]]
   [gossip-rs.reproduction :refer [command invocation]]))

(deftest the-command-has-every-option-of-the-run
  (is (= (str "lein run test --workload w --nemesis n --nodes a,b --time-limit 5"
              " --concurrency 3 --rate 40.0 --test-seed 7 --bin 'my build' --mutant m")
         (command {:workload     "w"
                   :nemesis-name "n"
                   :nodes        ["a" "b"]
                   :time-limit   5
                   :workers      3
                   :concurrency  4
                   :rate         40.0
                   :test-seed    7
                   :bin          "my build"
                   :mutant       "m"
                   :shared       "/shared"})))
  (is (re-find #" --shared /mnt --username admin --ssh-private-key key --system-clock --tls$"
               (command {:shared          "/mnt"
                         :username        "admin"
                         :password        "secret"
                         :ssh-private-key "key"
                         :system-clock    true
                         :tls             true})))
  (is (re-find #" --nemesis-interval 2.5 --overlap --long-faults$"
               (command {:nemesis-interval 2.5, :overlap true, :long-faults true}))))

(deftest the-command-starts-like-the-run
  (is (= "lein run" (invocation {"GOSSIP_BIN_DIR" ""})))
  (is (= "GOSSIP_BIN_DIR='my build' bin/run"
         (invocation {"GOSSIP_BIN_DIR" "my build", "GOSSIP_COMMAND" "bin/run"}))))
