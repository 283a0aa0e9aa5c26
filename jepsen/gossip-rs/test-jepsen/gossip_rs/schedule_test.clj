(ns gossip-rs.schedule-test
  (:require
   [clojure.test :refer [deftest is]]
   [gossip-rs.schedule :as schedule]
   [jepsen.generator :as gen]))

(defn- granted?
  "Whether the load may end after these events, of which one is the nemesis's."
  [& events]
  (->> (map-indexed (fn [time event] (assoc event :time time)) events)
       (reduce (fn [load event] (gen/update load {} nil event))
               (schedule/map->Load {:end 0, :remaining-events 1, :callers #{}}))
       :granted?))

(deftest only-a-grant-requested-after-the-last-step-ends-the-load
  (let [step     {:process :nemesis, :type :info, :f :custom}
        request  {:process 0, :type :invoke, :f :acquire}
        response (assoc request :type :ok)]
    (is (granted? step request response))
    (is (not (granted? request step response)))))
