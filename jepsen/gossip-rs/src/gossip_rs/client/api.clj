(ns gossip-rs.client.api
  "Translates operations into requests, and responses into the values that the
  history records. histories/README.md specifies those values."
  (:require
   [clojure.string :as str]))

(def tenant
  "The history contains every request to this tenant."
  "jepsen")

(def reads
  "The operations that change nothing."
  #{:read-shard :read-run :read-view :publish :unfinished})

(def mutations
  #{:create-run :register :set-run-limit :complete-run :fail-run :cancel-run
    :delete-run :acquire :claim :renew :checkpoint :release :complete :park
    :unpark :skip :split-replace :split-residual})

;; A cursor's token lists checkpoint ids, four bytes each.

(defn ids->token
  [ids]
  (str/join (map #(.toHexDigits (java.util.HexFormat/of) (unchecked-int %)) ids)))

(defn token->ids
  [token]
  (when-not (zero? (rem (count token) 8))
    (throw (IllegalStateException. (str "the token " token " is not a list of ids"))))
  (mapv #(Long/parseLong (subs token % (+ % 8)) 16)
        (range 0 (count token) 8)))

;; Responses

(defn- shard-range
  [{:keys [shard range]}]
  {:shard shard
   :start (not-empty (:start range))
   :end   (not-empty (:end range))})

(defn- cursor
  [{{:keys [key token]} :cursor}]
  {:cursor (not-empty key)
   :ids    (token->ids token)})

(defn- shard-record
  [{:keys [status fence lease], :as shard}]
  (merge (shard-range shard)
         (cursor shard)
         {:status   status
          :fence    fence
          :worker   (:worker lease)
          :deadline (:deadline-ms lease)}))

(defn- lease-times
  "The holder counts its lease from the request's first try, and stops early by
  the drift margin. Milliseconds times parts per million are nanoseconds."
  [{:keys [drift-margin-ppm]} op {:keys [granted-ms deadline-ms]}]
  {:granted        granted-ms
   :deadline       deadline-ms
   :believed-until (+ (:first-sent op)
                      (* (- deadline-ms granted-ms)
                         (- 1000000 drift-margin-ppm)))})

(defn- grant
  [test op response]
  (merge (shard-range response)
         (:lease response)
         (cursor response)
         (lease-times test op response)))

(defn- run-record
  [{{:keys [status roots counts]} :run}]
  {:status status
   :roots  roots
   :counts (select-keys counts [:active :parked :done :split :cancelled])})

(defn- fact
  "Two facts contain a number that only rises, which serves as their version."
  [key value]
  (let [version (case key
                  "applied" (parse-long value)
                  "leader"  (some-> (re-find #"@(\d+)$" value) second parse-long)
                  nil)]
    (cond-> {:value value}
      version (assoc :version version))))

(defn- view
  "A node's view of the members. It has only the facts that stop changing when
  the load stops."
  [{:keys [members]}]
  (into (sorted-map)
        (for [{:keys [node address health facts]} members]
          [node (into (sorted-map "health" {:value (name health)}
                                  "address" {:value address})
                      (for [[key value] facts
                            :when       (#{"role" "leader" "build" "applied"} key)]
                        [key (fact key value)]))])))

;; Requests. `call` is a function of a method and a request.

(defn- all-pages
  [call method rows request]
  (->> (iteration #(call method (assoc request :page-size 1000, :after %))
                  :initk ""
                  :kf (comp not-empty :next)
                  :vf rows)
       (into [] cat)))

(defn list-shards
  ([call run]
   (list-shards call run nil))
  ([call run status]
   (all-pages call "ShardService/ListShards" :shards
              {:tenant tenant, :run run, :status status})))

(defn- read-run
  "Reads the status first: if it shows that the run has ended, so have its shards."
  [call run]
  (let [response (call "RunService/GetRun" {:tenant tenant, :run run})]
    {:status  (:status (:run response))
     :applied (:applied-index (:read response))
     :shards  (mapv shard-record (list-shards call run))}))

(defn- unfinished
  "What the final phase still has to do. No checker reads it."
  [call run]
  (let [response (call "RunService/GetRun" {:tenant tenant, :run run})
        runs     (all-pages call "RunService/ListRuns" :runs {:tenant tenant})]
    {:active (:active (:counts (:run response)))
     :parked (mapv :shard (list-shards call run :parked))
     :runs   (vec (for [other runs
                        :when (not= run (:run other))]
                    {:run    (:run other)
                     :ended? (not (#{:open :active} (:status other)))}))}))

(defn- perform-read
  [call {:keys [f], {:keys [run shard]} :value}]
  (case f
    :read-shard (let [response (call "ShardService/GetShard"
                                     {:tenant tenant, :run run, :shard shard})]
                  (assoc (shard-record (:shard response))
                         :applied (:applied-index (:read response))))
    :read-run   (read-run call run)
    :unfinished (unfinished call run)
    :read-view  {:view (view (call "ClusterService/Members" {}))}
    ;; A node publishes its applied index by itself. This records the value.
    :publish    (let [status (call "ClusterService/Status" {})]
                  {:key     "applied"
                   :version (:applied-index status)
                   :leader  (not-empty (:leader status))
                   :term    (:term status)
                   :ready   (:ready status)})))

(defn- shard-spec
  [{:keys [shard start end]}]
  {:shard shard, :range {:start start, :end end}})

(defn- perform-mutation
  [test call {:keys [f value wait-ms], :as op}]
  (let [request  (fn [& ks]
                   (-> (select-keys value (list* :run :op-id ks))
                       (assoc :tenant tenant)))
        leased   #(assoc (apply request %&)
                         :lease (select-keys value [:shard :worker :fence]))
        queued   #(assoc (apply request :worker :lease-ms %&) :wait-ms wait-ms)
        on-run   #(run-record (call (str "RunService/" %1) %2))
        on-shard #(call (str "ShardService/" %1) %2)]
    (case f
      :create-run     (on-run "CreateRun" (request))
      :register       (on-run "RegisterShards"
                              (assoc (request)
                                     :start (:start? value)
                                     :shards (map shard-spec (:shards value))))
      :set-run-limit  (on-run "SetRunLimit" (request :limit))
      :complete-run   (on-run "CompleteRun" (request))
      :fail-run       (on-run "FailRun" (request :reason))
      :cancel-run     (on-run "CancelRun" (request :reason))
      :delete-run     (do (call "RunService/DeleteRun" (request)) nil)
      :acquire        (grant test op (on-shard "Acquire" (queued :shard)))
      :claim          (grant test op (on-shard "Claim" (queued)))
      :renew          (lease-times test op (on-shard "Renew" (leased :lease-ms)))
      :checkpoint     (let [cursor {:key   (:cursor value)
                                    :token (ids->token (:ids value))}]
                        (on-shard "Checkpoint" (assoc (leased) :cursor cursor))
                        nil)
      :release        (do (on-shard "Release" (leased)) nil)
      :complete       (do (on-shard "Complete" (leased)) nil)
      :park           (do (on-shard "Park" (leased :reason)) nil)
      :skip           (do (on-shard "SkipShard" (request :shard)) nil)
      :unpark         (select-keys (on-shard "Unpark" (request :shard)) [:fence])
      :split-replace  (let [response (on-shard "SplitReplace" (leased :cuts))]
                        {:children (mapv shard-range (:children response))})
      :split-residual (let [response (on-shard "SplitResidual" (leased :at))]
                        {:residual (shard-range (:residual response))}))))

(defn perform
  "Sends an operation's requests. Returns what the responses add to its value."
  [test call op]
  (if (reads (:f op))
    (perform-read call op)
    (perform-mutation test call op)))

;; Positions in the Raft log

(defn- response-position
  [{:keys [write read]}]
  (cond
    write {:index  (:index write)
           :effect (:effect-index write)
           :clock  (:lease-clock-ms write)}
    read  {:index (:applied-index read)}))

(defn log-position
  "Where in the log an operation with these responses was decided."
  [op responses]
  (when-let [position (response-position (last responses))]
    (cond-> position
      (= :read-run (:f op))
      (assoc :status-index (:index (response-position (first responses)))))))

(defn error-position
  "Where in the log a request was refused, or nil if it did not get that far."
  [{:keys [definite? details]}]
  (when (and definite? (get details "index"))
    {:index  (parse-long (details "index"))
     :effect 0
     :clock  (parse-long (details "lease-clock-ms"))}))
