(ns gossip-rs.client
  "Operations of histories as gRPC calls, and their answers as what the history notes.

  A worker asks its own node first. It goes to the next one only after a refusal that shows that nothing was taken, or when nothing had left
  this machine. After anything else the outcome is open, and the worker sends the request again under the same op id."
  (:require [clojure.string :as str]
            [gossip-rs.certs :as certs]
            [gossip-rs.grpc :as grpc]
            [jepsen.client :as client]
            [jepsen.util :as util]))

(def port "Where every node serves." 7000)
(def ^:private tenant "jepsen")

;; Cursors carry in their token the ids of all checkpoints before them, four bytes each.

(defn ids->token [ids] (str/join (map #(format "%08x" %) ids)))

(defn token->ids
  [token]
  (when-not (zero? (rem (count token) 8))
    (throw (ex-info (str "cursor token " (pr-str token) " is no list of ids") {})))
  (mapv #(Long/parseLong (str/join %) 16) (partition 8 token)))

(defn- cursor-message [{:keys [cursor ids]}] (when cursor {:key cursor, :token (ids->token ids)}))

(defn- range-of [{{:keys [start end]} :range, :keys [shard]}]
  {:shard shard, :start (not-empty start), :end (not-empty end)})

(defn- cursor-of [{{:keys [key token]} :cursor}] {:cursor (not-empty key), :ids (token->ids token)})

(defn- record
  [{:keys [status fence lease] :as shard}]
  (merge {:status status, :fence fence, :worker (:worker lease), :deadline (:deadline-ms lease)} (range-of shard) (cursor-of shard)))

(defn- times
  "When a lease begins and ends, and until when its holder believes in it. The holder counts from `sent`, and stops early by the drift margin."
  [{:keys [sent drift-margin-ppm]} {:keys [granted-ms deadline-ms]}]
  {:granted granted-ms, :deadline deadline-ms, :believed-until (+ sent (* (- 1000000 drift-margin-ppm) (- deadline-ms granted-ms)))})

(defn- granted
  [timing {:keys [lease] :as answer}]
  (merge (range-of answer) (select-keys lease [:shard :worker :fence]) (cursor-of answer) (times timing answer)))

(def ^:private fact-version
  "At which version a node shows a fact, where its value tells it: both only rise."
  {"applied" parse-long, "leader" #(some-> (re-find #"@(\d+)$" %) second parse-long)})

(defn view
  "What a node sees of the cluster: {node {fact {:value :version}}}. Only facts that stand still when nothing is written."
  [{:keys [members]}]
  (into (sorted-map)
        (for [{:keys [node address health facts]} members]
          [node (into (sorted-map "health" {:value (name health)}, "address" {:value address})
                      (for [[key value] (select-keys facts ["role" "leader" "build" "applied"]), :let [version ((fact-version key (constantly nil)) value)]]
                        [key (cond-> {:value value} version (assoc :version version))]))])))

(defn- pages
  "All rows of a list. Pages are read one after the other: several of them show one moment only when nothing is written."
  [call method rows request]
  (into [] cat (iteration #(call method (assoc request :page-size 1000, :after %)) :vf rows, :kf (comp not-empty :next), :initk "")))

(defn- of-run
  "The history has one count per shard status. The response has more, such as `:skipped`."
  [{{:keys [status roots counts]} :run}]
  {:status status, :roots roots, :counts (select-keys counts [:active :parked :done :split :cancelled])})

(defn- perform
  "Makes an operation's calls with `call`, a function of method and request. Gives what the answer adds to its value. `timing` is passed on to
  `times`."
  [call {:keys [f value wait-ms]} timing]
  (let [{:keys [shard run op-id worker lease-ms]} value
        base   {:tenant tenant, :run run}
        write  (assoc base :op-id op-id)
        leased (assoc write :lease (select-keys value [:shard :worker :fence]))
        take   (assoc write :worker worker, :lease-ms lease-ms, :wait-ms (or wait-ms 0))
        why    (assoc write :reason (:reason value))]
    (case f
      :create-run     (of-run (call "RunService/CreateRun" write))
      :register       (let [root #(hash-map :shard (:shard %), :range {:start (or (:start %) ""), :end (or (:end %) "")})]
                        (of-run (call "RunService/RegisterShards" (assoc write :start (:start? value), :shards (map root (:shards value))))))
      :acquire        (granted timing (call "ShardService/Acquire" (assoc take :shard shard)))
      :claim          (granted timing (call "ShardService/Claim" take))
      :renew          (times timing (call "ShardService/Renew" (assoc leased :lease-ms lease-ms)))
      :checkpoint     (do (call "ShardService/Checkpoint" (assoc leased :cursor (cursor-message value))) nil)
      :complete       (do (call "ShardService/Complete" leased) nil)
      :release        (do (call "ShardService/Release" leased) nil)
      :park           (do (call "ShardService/Park" (merge leased why)) nil)
      :unpark         (select-keys (call "ShardService/Unpark" (assoc write :shard shard)) [:fence])
      :split-replace  {:children (mapv range-of (:children (call "ShardService/SplitReplace" (assoc leased :cuts (:cuts value)))))}
      :split-residual {:residual (range-of (:residual (call "ShardService/SplitResidual" (assoc leased :at (:at value)))))}
      :complete-run   (of-run (call "RunService/CompleteRun" write))
      :fail-run       (of-run (call "RunService/FailRun" why))
      :cancel-run     (of-run (call "RunService/CancelRun" why))
      :delete-run     (do (call "RunService/DeleteRun" write) nil)
      :read-shard     (let [{:keys [shard read]} (call "ShardService/GetShard" (assoc base :shard shard))]
                        (assoc (record shard) :applied (:applied-index read)))
      ; The status first: where a run has ended its shards have.
      :read-run       (let [{:keys [run read]} (call "RunService/GetRun" base)]
                        {:status (:status run), :shards (mapv record (pages call "ShardService/ListShards" :shards base)), :applied (:applied-index read)})
      ; No judge reads this.
      :unfinished     {:active (get-in (call "RunService/GetRun" base) [:run :counts :active])
                       :parked (map :shard (pages call "ShardService/ListShards" :shards (assoc base :status :parked)))
                       :runs   (for [{:keys [status] :as other} (pages call "RunService/ListRuns" :runs {:tenant tenant}), :when (not= run (:run other))]
                                 {:run (:run other), :ended? (contains? #{:done :failed :cancelled} status)})}
      :read-view      {:view (view (call "ClusterService/Members" {}))}
      ; The service publishes on its own: a node's own word tells what.
      :publish        {:key "applied", :version (:applied-index (call "ClusterService/Status" {}))})))

(def reads "They change nothing: one without an answer has failed." #{:read-shard :read-run :read-view :publish :unfinished})

;; Where in the log an answer was decided

(defn- place
  "Of an answer, or of a refusal's details. nil: the log had no part in it, or the node is too old to say."
  [{:keys [write read]} details]
  (cond write             {:index (:index write), :effect (:effect-index write), :clock (:lease-clock-ms write)}
        read              {:index (:applied-index read)}
        (details "index") {:index (parse-long (details "index")), :effect 0, :clock (parse-long (details "lease-clock-ms"))}))

(defn- placed
  "What `perform` gives, with `::log`: where in the log it was decided."
  [call {:keys [f] :as op} timing]
  (let [places (atom [])
        added  (perform (fn [method request] (let [answer (call method request)] (swap! places conj (place answer {})) answer)) op timing)]
    (assoc added ::log (cond-> (peek @places) (and (= :read-run f) (peek @places)) (assoc :status-index (:index (first @places)))))))

;; Whom to ask

(defn address [test node] (get-in test [:addresses node] node))

(defn endpoint "Where clients and peers reach a node." [test node] (str (address test node) ":" port))

(defn open-nodes [test] (into {} (for [node (:nodes test)] [node (grpc/open-channel (address test node) port (certs/client test))])))

(defn close-nodes! [channels] (run! grpc/close-channel! (vals channels)))

(defn call-node [test channels node method request deadline-ms]
  (grpc/call {:contract @(:contract test), :channel (channels node), :deadline-ms deadline-ms} method request))

(defn- untaken?
  "Whether a refusal shows that this node took nothing."
  [{:keys [ask-elsewhere]} {:keys [reason definite never-sent?]}]
  (or never-sent? (and definite (contains? ask-elsewhere reason))))

(defn ask
  "Calls a method at `home`, or else at any node that accepts it within three seconds. `pinned?`: there and nowhere else."
  [{:keys [test channels home pinned? wait-ms]} method request]
  (let [until (+ (System/currentTimeMillis) 3000)]
    (loop [nodes (drop-while #(not= home %) (cycle (:nodes test)))]
      (let [answer (try (call-node test channels (first nodes) method request (+ 2000 (or wait-ms 0)))
                        (catch clojure.lang.ExceptionInfo e
                          (if (and (untaken? test (ex-data e)) (not pinned?) (< (System/currentTimeMillis) until)) ::elsewhere (throw e))))]
        (if (= ::elsewhere answer)
          (do (grpc/reconnect-soon! (channels (second nodes)))
              (Thread/sleep 20)
              (recur (rest nodes)))
          answer)))))

;; Outcomes

(defn definite?
  "Whether an error says that the request was not carried out and never will be."
  [{:keys [definite never-sent?]}]
  (boolean (or definite never-sent?)))

(defn- failed
  "A node that took nothing says nothing of an earlier try: while that has no answer the outcome stays open."
  [{:keys [unanswered] :as test} {:keys [f value] :as op} {:keys [reason message details] :as error}]
  (let [log   (when (definite? error) (place nil details))
        open? (or (not (definite? error)) (and (untaken? test error) (contains? @unanswered (:op-id value))))]
    (cond-> (assoc op :type (if (and open? (not (reads f))) :info :fail), :error [reason message]) log (assoc :log log))))

(defn- succeeded
  [op {::keys [log] :as added}]
  (cond-> (assoc op :type :ok, :value (merge (:value op) (dissoc added ::log))) log (assoc :log log)))

(defn- note-end!
  "Keeps mutations in mind that have no answer yet: the generator sends them again when all faults are over."
  [{:keys [unanswered]} {{:keys [op-id]} :value, :keys [type] :as op}]
  (when op-id (swap! unanswered #(if (= :info type) (assoc % op-id (select-keys op [:f :value :wait-ms])) (dissoc % op-id))))
  op)

(defn- stand-still!
  "A worker that the nemesis has stopped stands between deciding and sending, as a process that gets no time. Each hold has an end of its own: the
  load's end may cut off the step that ends it."
  [{:keys [stopped concurrency]} {:keys [process]}]
  (while (< (System/nanoTime) (get @stopped (mod process concurrency) Long/MIN_VALUE))
    (Thread/sleep 5)))

(defn stop-workers! [test workers within-ms]
  (swap! (:stopped test) into (zipmap workers (repeat (+ (System/nanoTime) (* 1000000 within-ms))))))

(defn- first-sent
  "When this op id was first sent: a replayed answer tells of a lease that began no later."
  [{:keys [sent]} {:keys [op-id]} now]
  (if op-id (get (swap! sent #(if (% op-id) % (assoc % op-id now))) op-id) now))

(defn section
  "Works in the belief of holding a lease, which nothing else protects, and looks before leaving whether it still believes. What was overstayed is the
  holder's own risk: it is recorded as failed, which is no violation."
  [{{:keys [believed-until hold-ms]} :value, :as op} now]
  (let [entered (now)]
    (Thread/sleep (long (max 0 (min hold-ms (- (quot (- believed-until entered) 1000000) 20)))))
    (let [left (now)]
      (if (< left believed-until)
        (-> (assoc op :type :ok) (update :value assoc :entered entered, :left left))
        (assoc op :type :fail, :error [:overstayed "the holder no longer believed in its lease"])))))

(defn- twice
  "Sends a request twice at the same time, and gives the first one's answer. A refusal counts only if the twin was refused as well."
  [read? request]
  (let [twin (future (try (request) nil (catch clojure.lang.ExceptionInfo e e)))]
    (try (let [answer (request)] @twin answer)
         (catch clojure.lang.ExceptionInfo e
           (throw (if (or read? (some-> @twin ex-data definite?))
                    e
                    (ex-info (ex-message e) (assoc (ex-data e) :definite false, :never-sent? false))))))))

(defn- spoiled
  "Does `request` as the fault on the way to the node has it."
  [fault read? request]
  (let [[kind ms] (if (sequential? fault) fault [fault])
        lost      #(throw (ex-info % {:type ::grpc/error, :reason :lost, :message %}))]
    (case kind
      nil            (request)
      :hang          (lost "the request was lost")
      :lose-answers  (do (request) (lost "the answer was lost"))
      :delay-answers (let [answer (request)] (Thread/sleep (long ms)) answer)
      :duplicate     (twice read? request))))

(defrecord Client [home channels]
  client/Client
  (open! [this test node] (assoc this :home node, :channels (open-nodes test)))
  (setup! [_ _])
  (invoke! [_ test {:keys [f value wait-ms] :as op}]
    (stand-still! test op)
    (if (= :section f)
      (section op util/relative-time-nanos)
      (let [node  (or (:node value) home)
            fault (when-not (:final? value) (get @(:client-faults test) node))
            way   {:test test, :channels channels, :home node, :pinned? (:node value), :wait-ms wait-ms}
            sent  (first-sent test value (util/relative-time-nanos))]
        (note-end! test
                   (try (succeeded op (spoiled fault (reads f) #(placed (partial ask way) op {:sent sent, :drift-margin-ppm (:drift-margin-ppm test)})))
                        (catch clojure.lang.ExceptionInfo e
                          ; Anything else is a bug of ours or of the service, which the report names.
                          (if (= ::grpc/error (:type (ex-data e))) (failed test op (ex-data e)) (throw e)))
                        (finally (when fault (swap! (:spoiled test) inc))))))))
  (teardown! [_ _])
  (close! [_ _] (close-nodes! channels))

  client/Reusable
  (reusable? [_ _] true))
