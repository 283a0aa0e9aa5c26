(ns gossip-rs.nemesis.custom
  "Executes the steps of the nemeses that `gossip-rs.custom` describes."
  (:require
   [gossip-rs.custom :as custom]
   [jepsen.nemesis :as nemesis]))

(defrecord CustomNemesis [packages]
  nemesis/Reflection
  (fs [_]
    #{:custom})

  nemesis/Nemesis
  (setup! [this _]
    this)

  (invoke! [_ test {:keys [value], :as op}]
    (let [invoke (:invoke (packages (:name value)))]
      (invoke test value)
      op))

  (teardown! [_ _]))

(defn package
  [opts]
  {:nemesis (->CustomNemesis (memoize (partial custom/package opts)))
   :perf    #{{:name "custom", :fs #{:custom}, :color "#A0E9D8"}}})
