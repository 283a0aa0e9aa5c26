(ns gossip-rs.part.quiet
  "The quiet phase. After the final reads, it samples each node's metrics and open
  files until `gossip-verify` finds all nodes at rest. The last samples are stored
  in quiet.edn."
  (:require
   [gossip-rs.history :as h]
   [gossip-rs.node :as node]
   [gossip-rs.part :as part]
   [gossip-rs.verify :as verify]
   [jepsen.control :as c]
   [jepsen.generator :as gen]
   [jepsen.store :as store]))

(def metrics-port 7001)

(def ^:private own-clients
  "The suite's connections to a node, in addition to one for each thread."
  8)

(defn- sample
  [_ _]
  (node/repeatable-sh "set -e; "
                      "files=$(ls /proc/$(pgrep -nx gossip-worker)/fd); "
                      "echo open_files $(wc -w <<<$files); "
                      "exec 3<>/dev/tcp/127.0.0.1/" metrics-port "; "
                      "printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; "
                      "timeout 10 grep -v _bucket <&3"))

(defn- observe
  [test]
  (let [before (c/on-nodes test sample)
        _      (Thread/sleep (long (:interval-ms (:quiet-phase test))))
        after  (c/on-nodes test sample)
        file   (store/path! test "quiet.edn")]
    (spit file (prn-str {:clients (+ own-clients (:concurrency test))
                         :nodes   (for [node (:nodes test)]
                                    {:node node, :before (before node), :after (after node)})}))
    (verify/check-quiet file)))

(defn- await-rest
  [test _]
  (loop [tries (:tries (:quiet-phase test))]
    (let [result (observe test)]
      (if (or (true? (:valid? result)) (= 1 tries))
        result
        (recur (dec tries))))))

(defn- check
  [_ history]
  (let [call (last (filter #(= :quiet (:f %)) (h/calls history)))]
    (merge {:valid?  :unknown
            :summary (get-in call [:error 1] "not reached")
            :too-little-evidence? (or (nil? call) (h/ssh-failed? call))}
           (select-keys (:out call) [:valid? :summary]))))

(defn- generator
  "The nodes report their terms before and after the phase, so that A5 covers it."
  [nodes]
  (let [reports (for [node  nodes
                      :when (next nodes)]
                  {:f :publish, :value {:node node}})]
    (gen/phases reports {:f :quiet, :value {}} reports)))

(defn add-to
  "Adds the phase to a composed workload, unless the run is too short for one."
  [workload {:keys [nodes quiet-phase]}]
  (if quiet-phase
    (let [add #(part/merge-distinct %2 [%1 {:quiet %3}])
          env {"GOSSIP_METRICS_LISTEN" (str "127.0.0.1:" metrics-port)}]
      (-> workload
          (update :views-generator #(gen/phases (generator nodes) %))
          (update :hooks conj {:setup-node (constantly {:env env})})
          (update :handlers add "handlers" (node/handler await-rest))
          (update :checkers add "checkers" (part/checker check))))
    workload))
