(ns gossip-rs.checker
  "What a run is judged by. `gossip-verify` is the main judge, and writes the reports; it is told what the others found: S1 to S4 judged a second
  time, Knossos, Elle, and how the nodes fared."
  (:require [clojure.string :as str]
            [clojure.tools.logging :refer [warn]]
            [gossip-rs.checker.elle :as elle]
            [gossip-rs.checker.knossos :as knossos]
            [gossip-rs.checker.nodes :as nodes]
            [gossip-rs.guarantees :as guarantees]
            [gossip-rs.verify :as verify]
            [jepsen.checker :as checker]
            [jepsen.checker.timeline :as timeline]
            [jepsen.history :as history]
            [jepsen.store :as store]))

(defn findings
  "What the others found, as `gossip-verify` takes it: {:found [{:id :message :at}] :violations :doubts :notes}. A crash of one of them is a doubt."
  [{:keys [guarantees linearizable elle nodes] :as results} history]
  (let [heal   (last (filter #(and (= :heal (:f %)) (:error %)) history))
        broken (frequencies (for [{:keys [exception process]} history, :when (and exception (not= :nemesis process))]
                              (str (or (-> exception :via first :type) (class exception)))))]
    {:found      (vec (concat (for [[id {:keys [violations]}] guarantees, violation (when (map? guarantees) violations)] (assoc violation :id (name id)))
                              (for [[_ anomaly] (:anomalies linearizable)] (assoc (select-keys anomaly [:message :at]) :id "L"))
                              (for [strange (:foreign elle)] (assoc strange :id "L"))
                              (when (:anomaly-types elle)
                                [{:id "L", :at (:at elle), :message (str "Elle: checkpoint lists show " (str/join ", " (map name (:anomaly-types elle))))}])
                              (when (= :not-serving (first (:error heal)))
                                [{:id "S6", :at [(:index heal)], :message (second (:error heal))}])))
     :violations (vec (:wrong nodes))
     :doubts     (vec (concat (:unseen nodes)
                              (when (= :heal-failed (first (:error heal))) [(str "healing: " (second (:error heal)))])
                              (for [shard (:unknown linearizable)] (str "Knossos gave up on " shard))
                              (for [[class n] broken] (str n " operations ended in " class))
                              (for [[checker {:keys [error]}] results, :when error] (str "checker " (name checker) " failed: " (or (:cause error) error)))))
     :notes      [(str "Knossos: " (:checked linearizable 0) " shards, at most " (:longest linearizable 0) " operations each; "
                       "Elle: " (:transactions elle 0) " transactions; S1 to S4 judged twice")]}))

(defn command
  "The command that repeats a run, without its password."
  [{:keys [workload nemesis-name nodes time-limit concurrency rate test-seed bin old-bin mutant tls shared username ssh-private-key] :as test}]
  (str/join " " (concat [(or (:command test) "lein run") "test" "--workload" workload "--nemesis" nemesis-name
                         "--nodes" (str/join "," nodes) "--time-limit" time-limit "--concurrency" concurrency "--rate" rate "--test-seed" test-seed]
                        (for [[flag value] [["--bin" (when-not (= bin verify/worker) bin)] ["--old-bin" old-bin] ["--mutant" mutant]
                                            ["--shared" (when-not (= shared "/shared") shared)]
                                            ["--username" (when-not (= username "root") username)] ["--ssh-private-key" ssh-private-key]]
                              :when value
                              word [flag (if (re-find #"[^\w./-]" value) (str "'" (str/replace value "'" "'\\''") "'") value)]]
                          word)
                        (when tls ["--tls"]))))

;; Plots

(def ^:private kinds
  "Rows of the plots' legend: with one for each operation nothing is left of the plot."
  (into {} (for [[kind fs] {:leases [:acquire :claim :renew :release :unpark], :writes [:checkpoint :complete :park :split-replace :split-residual]
                            :reads [:read-shard :read-run :read-view :publish :unfinished]
                            :runs [:create-run :register :complete-run :fail-run :cancel-run :delete-run]}
                 f fs]
             [f kind])))

(def ^:private shades
  (for [[start stop colour] [[:start-partition :stop-partition "#E9A0A0"] [:kill :start "#E9C3A0"] [:pause :resume "#A0C8E9"]
                             [:skew :reset-clock "#C5A0E9"] [:shrink :grow "#A0E9DB"] [:start-client-fault :stop-client-fault "#E9E1A0"]
                             [:upgrade :downgrade "#B8E9A0"]]]
    {:name (name start), :start #{start}, :stop #{stop}, :color colour}))

(defn- optional
  "A checker whose findings are worth keeping and no verdict: without gnuplot there are no plots."
  [inner & {:keys [kinds?]}]
  (reify checker/Checker
    (check [_ test history opts]
      (let [drawn (if kinds?
                    (history/history (for [op history, :when (not= :section (:f op))] (update (dissoc (into {} op) :index) :f #(kinds % %))))
                    history)]
        (assoc (dissoc (checker/check-safe inner test drawn opts) :error) :valid? true)))))

;; All of it

(defonce ^{:doc "The last report, until it is shown: Jepsen still has a lot to say when a run is judged."} unshown (atom nil))

(defn show-report! [] (when-let [text (first (reset-vals! unshown nil))] (println (str "\n" text))))

(defrecord Everything [parts]
  checker/Checker
  (check [_ test history opts]
    (let [results (dissoc (checker/check (checker/compose parts) test history opts) :valid?)
          note    (merge (findings results history)
                         {:workload (:workload test), :nemesis (:nemesis-name test), :nodes (vec (:nodes test)), :concurrency (:concurrency test)
                          :seed (:test-seed test), :digest (str (:digest test)), :command (command test)
                          :zero-ms (some :zero-ms history)})
          {:keys [report verdict]} (verify/judge! (.getCanonicalPath (store/path! test)) note)]
      (when (:error verdict) (warn "gossip-verify gave no verdict:" (:error verdict)))
      (reset! unshown report)
      (assoc results :valid? (:valid? verdict), :verdict verdict))))

(defn checker
  []
  (->Everything {:guarantees   (reify checker/Checker (check [_ test history _] (assoc (guarantees/judge test history) :valid? true)))
                 :linearizable (knossos/->Checker 20000)
                 :elle         (elle/->Checker)
                 :nodes        (nodes/->Checker)
                 :stats        (optional (checker/stats))
                 :exceptions   (optional (checker/unhandled-exceptions))
                 :perf         (optional (checker/perf {:nemeses shades}) :kinds? true)
                 :clock        (optional (checker/clock-plot))
                 :timeline     (optional (timeline/html))}))
