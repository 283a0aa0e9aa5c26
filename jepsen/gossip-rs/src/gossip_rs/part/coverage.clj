(ns gossip-rs.part.coverage
  "Checks that a run reached the outcomes that its workload is meant to test.
  Otherwise it proves nothing about them, and is unknown."
  (:require
   [clojure.string :as str]
   [gossip-rs.part :as part]
   [gossip-rs.part.leases :as leases]))

(defn- outcome
  [{:keys [f type error]}]
  (case type
    :ok   [f :ok]
    :fail [f (first error)]
    nil))

(defn- check
  [outcomes _ history]
  ;; The lifecycle load reaches many outcomes, whatever the workload does.
  (let [own      (remove #(= leases/lifecycle-run (:run (:value %))) history)
        counts   (frequencies (keep outcome own))
        describe #(str/join " " (map name %))]
    (if-let [missing (seq (remove counts outcomes))]
      {:valid?  :unknown
       :summary (str "never occurred: " (str/join ", " (map describe missing)))
       :too-little-evidence? true}
      {:valid?  true
       :summary (str/join ", " (map #(str (counts %) " " (describe %)) outcomes))})))

(defn part
  "Each of `outcomes` is [f :ok] or [f error-reason]."
  [& outcomes]
  {:threads  0
   :checkers {:coverage (part/checker (partial check outcomes))}})
