(ns gossip-rs.part.lock
  "Real `gossipctl lock` processes on the nodes compete for one lock. Each holder
  reads a set in the shared folder, and writes it back with one more element. See
  resources/gossip-holder, which also pauses or kills some holders in between.

  Jepsen's set checker looks for lost updates. So does `gossip-verify`, which also
  checks the fences."
  (:require
   [clojure.string :as str]
   [gossip-rs.checker.subhistory :as subhistory]
   [gossip-rs.generator :as generator]
   [gossip-rs.history :as h]
   [gossip-rs.node :as node]
   [gossip-rs.part :as part]
   [gossip-rs.part.command :as command]
   [gossip-rs.random :as random]
   [gossip-rs.shared :as shared]
   [jepsen.checker :as checker]
   [jepsen.control :as c]
   [jepsen.generator :as gen]))

(def ^:private script "gossip-holder")

(def ^:private not-locked-codes
  "The exit codes which say that the command did not run."
  #{251 252})

(defn- set-file
  [test]
  (shared/path test "set.txt"))

(defn- setup-node!
  [test node]
  (shared/require! test node)
  (node/install-gossipctl! test)
  (command/install! script)
  (node/repeatable-sh "echo 0 >" (c/escape (set-file test))))

(defn- hold-lock!
  "Returns the command's output, followed by the exit code of `gossipctl`."
  [test {:keys [node element final?]}]
  (let [mode    (if (= "lock-ignores-fence" (:mutant test)) "ignore-fence" "check-fence")
        command (node/gossipctl test "lock" "set" "--lease" "2s"
                                "--wait" (if final? "20s" "5s")
                                (command/words test script) (set-file test) element mode)]
    (c/with-node test node
      (node/run-with-exit-code test command))))

(defn completion
  "Completes an update, given the result of `hold-lock!`."
  [op output]
  (let [words        (str/split output #"\s+")
        [word fence] words
        code         (parse-long (peek words))
        failure      #(assoc op :type %1, :error [%2 (str "exit code " code)])]
    (cond
      (= "written" word)      (-> (assoc op :type :ok)
                                  (update :value assoc
                                          :fence (parse-long fence)
                                          :exit-code code))
      (= "rejected" word)     (failure :fail (if (= 0 code) :overtaken :stale-fence))
      (not-locked-codes code) (failure :fail :not-locked)
      (= 0 code)              (failure :info :unfinished)
      :else                   (failure :info :no-outcome))))

(defn- read-set
  [test _]
  (let [line (c/with-node test (first (:nodes test))
               (node/repeatable-sh "cat " (c/escape (set-file test))))]
    {:elements (mapv parse-long (rest (str/split line #"\s+")))}))

(defn check
  [test history]
  (let [calls   (h/calls history)
        updates (filter #(= :update-set (:f %)) calls)
        element (comp :element :in)
        ops     (concat (for [call updates]
                          (assoc call :f :add, :value (element call)))
                        (for [call calls
                              :when (and (= :read-set (:f call)) (h/ok? call))]
                          (assoc call :f :read, :value (:elements (:out call)))))
        unread? (every? h/ssh-failed? (filter #(= :read-set (:f %)) calls))
        result  (checker/check (checker/set) test (subhistory/history ops) {})]
    (assoc (cond-> result unread? (dissoc :error))
           :too-little-evidence? unread?
           :summary (str (:acknowledged-count result 0) " updates, "
                         (:lost-count result 0) " lost")
           :violations (when (false? (:valid? result))
                         [(h/violation "S2"
                                       (str "the set lacks " (:lost result)
                                            ", and wrongly has " (:unexpected result))
                                       (last ops))]))))

(def ^:private first-late-element
  "It is above those of the load, and the script pauses its holder."
  1000000005)

(defn- stale-fence?
  [event]
  (= :stale-fence (first (:error event))))

(defn- update-set!
  [fenced? test op]
  (let [result (completion op (hold-lock! test (:value op)))]
    (when (stale-fence? result)
      (reset! fenced? true))
    result))

(defn- until-fenced
  "A run needs a holder that the storage has rejected. During an outage, nobody can
  take over from a paused one, so the updates may have to continue afterwards."
  [fenced? updates]
  (delay (when-not @fenced?
           (gen/time-limit 20 (generator/until stale-fence? updates)))))

(defn part
  "The script injects no fault for the last update, whose element is 0. Its faults
  recur with a period, so nodes in rotation could put them all on the same node."
  [{:keys [nodes test-seed]}]
  (let [update-op (fn [element]
                    {:f     :update-set
                     :value {:element element
                             :node    (random/pick (random/rng test-seed :lock element)
                                                   nodes)}})
        updates   #(gen/stagger 0.1 (for [element (iterate inc %)]
                                      (assoc (update-op element) :optional? true)))
        fenced?   (atom false)]
    {:threads         3
     :generator       (updates 1)
     :final-generator (gen/phases (until-fenced fenced? (updates first-late-element))
                                  (assoc-in (update-op 0) [:value :final?] true))
     :read-generator  {:f :read-set, :value {:final? true}}
     :handlers        {:update-set (partial update-set! fenced?)
                       :read-set   (node/handler read-set)}
     :checkers        {:set (part/checker check)}
     :setup-node      setup-node!
     :teardown-node   shared/remove!}))
