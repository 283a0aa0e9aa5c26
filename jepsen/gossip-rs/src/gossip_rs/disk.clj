(ns gossip-rs.disk
  "The current node's data folder. `gossip-verify` injects its faults on the node,
  with the same code as in the local tier."
  (:require
   [clojure.edn :as edn]
   [gossip-rs.node :as node]
   [gossip-rs.programs :as programs]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c]))

(def ^:private root
  "The folder that loses power. The data folder's own entry must be synced too."
  (node/path "disk"))

(def data
  (str root "/data"))

(def ^:private program "disk-faults")

(defn- inject!
  [& arguments]
  (edn/read-string (c/su (c/exec (node/path program) :disk arguments))))

(defn install!
  "Uploads the fault injector, if the schedule needs it."
  [{:keys [bin records-syncs? schedule]}]
  (when (or records-syncs? (some #(= :damage-disk (:f %)) schedule))
    (node/install! (programs/beside bin "gossip-verify") program)))

(defn wipe!
  "Deletes the data. Returns the environment that the server needs on this disk."
  [{:keys [records-syncs? mutant]}]
  (if records-syncs?
    (update-keys (remote/repeatable (inject! :create root (when mutant [:--mutant mutant])))
                 name)
    (do (node/repeatable-sh "rm -rf " root)
        {})))

(defn delay-syncs!
  "Makes each sync take `ms` longer. Returns how many syncs the previous setting
  delayed."
  [ms]
  (remote/repeatable (inject! :delay root ms)))

(defn lose-power!
  "Discards everything that was not synced. The server must have been killed."
  []
  (inject! :lose-power root))

(def ^:private earlier-data
  (node/path "earlier-data"))

(defn prepare-damage!
  "Call it while the server still runs. To restore a block, it copies the data, and lets
  the server write for a second. Files may disappear during that copy."
  [[kind]]
  (when (= :restore kind)
    (node/repeatable-sh "rm -rf " earlier-data "; cp -r " data " " earlier-data "; sleep 1")))

(defn damage!
  "Damages one file. Returns :what was done, and whether it hit :live? data. With
  only-live?, it hits no other data."
  [[kind position] only-live?]
  (inject! :damage data position
           (case kind
             :flip    nil
             :cut     :--cut
             :copy    :--copy
             :restore [:--restore earlier-data])
           (when only-live? :--live)))
