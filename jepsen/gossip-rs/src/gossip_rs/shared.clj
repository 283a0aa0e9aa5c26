(ns gossip-rs.shared
  "The folder that all nodes share. Real workers keep their files in it."
  (:require
   [clojure.string :as str]
   [gossip-rs.node :as node]
   [gossip-rs.remote :as remote]))

(defn path
  [test & names]
  (str/join "/" (list* (:shared test) "gossip-jepsen-scans" names)))

(defn problem
  "Why this node cannot use the folder, or nil if it sees a file from each node
  in it. All nodes must call this together. `required?` creates a missing folder."
  [test node required?]
  (remote/repeatable
    (when (or required? (node/succeeds? :test :-d (:shared test)))
      (node/succeeds? :install :-D "/dev/null" (path test (str "node-" node))))
    (node/await-others! test)
    (when-not (apply node/succeeds? :ls (map #(path test (str "node-" %)) (:nodes test)))
      (str "the nodes do not share the folder " (:shared test)
           "; name a shared one with --shared"))))

(defn require!
  [test node]
  (when-let [message (problem test node true)]
    (throw (ex-info message {}))))

(defn remove!
  [test _]
  (remote/repeatable (node/succeeds? :rm :-rf (path test))))
