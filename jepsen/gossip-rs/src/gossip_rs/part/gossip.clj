(ns gossip-rs.part.gossip
  "Observes the gossip protocol. It asks each node in turn for its own status
  (:publish) and for its view of the others (:read-view). `gossip-verify` checks
  that each status reaches every view in O(log n) rounds, and that the final
  views are equal."
  (:require
   [gossip-rs.generator :as generator]
   [jepsen.generator :as gen]))

(defn- poll
  [nodes interval-s]
  (let [ops (for [node nodes
                  f    [:publish :read-view]]
              {:f f, :value {:node node}})]
    (gen/delay (/ interval-s (count ops)) (cycle ops))))

(defn- until-views-are-equal
  [nodes gen]
  (generator/reduce-until
    (fn [views {:keys [type f value]}]
      (let [views (cond-> views
                    (and (= :ok type) (= :read-view f))
                    (assoc (:node value) (:view value)))]
        (if (and (= (count nodes) (count views))
                 (apply = (vals views)))
          (reduced views)
          views)))
    {}
    gen))

(defn- final-views
  [nodes]
  (->> (for [node nodes]
         {:f :read-view, :value {:node node, :final? true}})
       cycle
       (gen/delay 0.05)
       (until-views-are-equal nodes)
       (gen/time-limit 15)))

(defn part
  "Polls every node once in `interval-s` seconds (default 1). A single node has
  no gossip, so the result is then nil."
  ([opts]
   (part opts 1.0))
  ([{:keys [nodes]} interval-s]
   (when (next nodes)
     {:names           #{:gossip}
      :generator       (poll nodes interval-s)
      :views-generator [(gen/sleep 1) (final-views nodes)]})))
