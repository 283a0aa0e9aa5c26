(ns gossip-rs.disk
  "A node's data folder, and the faults of its disk. `gossip-verify` injects them
  on the node, as it does in the local tier.

  Each function runs on the current node, and needs root."
  (:require [clojure.edn :as edn]
            [clojure.java.io :as io]
            [gossip-rs.verify :as verify]
            [jepsen.control :as c]))

(def dir
  "Holds everything that a run puts on a node."
  "/opt/gossip")

(def ^:private root
  "What loses power. It is above the data folder, whose own entry must be synced too."
  (str dir "/disk"))

(def data
  (str root "/data"))

(def ^:private program
  (str dir "/disk-faults"))

(defn- inject!
  [& arguments]
  (edn/read-string (apply c/exec program :disk (remove nil? (flatten arguments)))))

(defn install!
  "Uploads `gossip-verify` if the schedule has disk faults. The one next to the
  node's binary is sure to suit the node's libc."
  [{:keys [records-syncs? schedule binary]}]
  (when (or records-syncs? (some (comp #{:damage-disk} :f) schedule))
    (let [sibling (io/file (.getParentFile (.getAbsoluteFile (io/file binary))) "gossip-verify")
          local   (if (.isFile sibling) sibling (io/file verify/program))]
      (c/upload (.getCanonicalPath local) program)
      (c/exec :chmod "+x" program))))

(defn wipe!
  "Deletes the node's data. Returns the environment in which the node must run."
  [{:keys [records-syncs? mutant]}]
  (if records-syncs?
    (inject! :create root (when mutant [:--mutant mutant]))
    (do (c/exec :rm :-rf root)
        {})))

(defn delay-syncs!
  [ms]
  (inject! :delay root ms))

(defn lose-power!
  "Discards everything that the node has not synced. It must have been killed."
  []
  (inject! :lose-power root))

(defn damage!
  "Flips a bit of one file, or cuts it short. Returns {:what :live?}."
  [[kind at]]
  (inject! :damage data at (when (= :cut kind) :--cut)))
