(ns gossip-rs.nemesis.custom.admin
  "Transfers the leadership, takes backups and changes quotas with gossipctl.

  It declares no effects, because clients must not notice any of these."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.client.api :as api]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.error :as error]
   [gossip-rs.gossipctl :as gossipctl]
   [gossip-rs.nemesis.step :as step]
   [jepsen.store :as store]))

(defn- gossipctl!
  "The timeout is short, because a step delays the end of an overlapping fault."
  [test & arguments]
  (let [{:keys [exit output]} (gossipctl/run-to-end! test (:nodes test)
                                                     (concat arguments ["--timeout" "3s"]))]
    (when-not (zero? exit)
      (throw (ex-info (str (first arguments) ": " (str/trim output))
                      {:reason :refused})))))

(defn- transfer!
  [test {:keys [nodes]}]
  (let [leader (cluster/leader test)
        target (first (remove #{leader} (concat nodes (:nodes test))))]
    (when-not (and leader target)
      (step/no-effect! "there is no leader, or no other node"))
    (gossipctl! test "transfer" target)))

(defn- back-up!
  [test]
  (let [file (.getAbsoluteFile (store/path! test "admin-backup"))]
    (try
      (gossipctl! test "backup" file)
      (finally
        (io/delete-file file true)))))

(defn- change-quota!
  "The quota stays above the workload's use, because the history does not show it."
  [test {:keys [round]}]
  (gossipctl! test "quota" "set" api/tenant "--runs" (+ 100000 round)))

(defn- administer!
  "The step counts only if all three operations succeed."
  [test step]
  (transfer! test step)
  (back-up! test)
  (change-quota! test step))

(defn package
  [{:keys [nodes], :as opts}]
  (when-not (and (gossipctl/program opts) (next nodes))
    (error/usage-error! "--nemesis admin: needs gossipctl, and more than one node"))
  {:effects #{}
   :invoke  administer!})
