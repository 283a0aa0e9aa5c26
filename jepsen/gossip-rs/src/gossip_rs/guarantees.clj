(ns gossip-rs.guarantees
  "S1 to S4 of docs/guarantees.md, judged a second time. Written from that page alone: `gossip-verify` is the main judge, and two judges
  that share a thought share its mistakes. Pure: a history in, what is wrong with it out.

  Time is told in two ways. The *place* of an op in the history says what had happened before what: a call that ended before another
  began took effect before it. The *lease clock* is what grants tell. A retry under the same op id may get the first try's answer, so a
  call counts from the first try on, `:since`."
  (:require [clojure.string :as str]
            [gossip-rs.history :as h :refer [ok? open? records request shard-of]]))

;; Calls

(defn- judged
  "Calls with `:since`, the place of the first try. A stale read may show any past state."
  [ops]
  (let [calls (h/calls ops)
        begun (reduce (fn [m call] (update m (request call) (fnil min Long/MAX_VALUE) (:from call))) {} calls)]
    (into [] (comp (remove (fn [{:keys [in out]}] (some #(or (:stale %) (:stale? %)) [in out])))
                   (map #(assoc % :since (begun (request %)))))
          calls)))

(def ^:private grants #{:acquire :claim})
(def ^:private writes #{:renew :checkpoint :release :complete :park :split-replace :split-residual})
(def ^:private run-ends {:complete-run :done, :fail-run :failed, :cancel-run :cancelled})
(def ^:private shard-ends {:complete :done, :split-replace :split})
(def ^:private final? #{:done :split :cancelled :failed})

(defn- fence-of [{:keys [in out]}] (or (:fence out) (:fence in)))
(defn- by-shard [calls] (dissoc (group-by shard-of calls) nil))

(defn- runs
  "{shard run}, as registrations, reads and splits tell."
  [calls]
  (reduce (fn [runs {:keys [in out] :as call}]
            (let [run   (or (:run in) (runs (shard-of call)))
                  known (concat (:shards in) (:shards out) (:children out) [(:residual out) {:shard (shard-of call)}])]
              (cond-> runs run (into (keep (fn [{:keys [shard]}] (when shard [shard run])) known)))))
          {}
          (filter open? calls)))

(defn- wrong
  "A violation that these calls show; the last one is to blame."
  [message & calls]
  {:message message, :at (vec (sort (map h/place calls)))})

;; S1

(defn- leases
  "Of a shard, in order of their fences: {:fence :calls :granted :deadline :believed-until :from :left}. `:left` are the calls by which it may
  have been given up."
  [calls]
  (let [held (group-by fence-of (filter #(and (ok? %) (or (grants (:f %)) (= :renew (:f %)))) calls))]
    (for [[fence held] (sort-by key held)
          :let  [given (filter (comp grants :f) held)
                 most  (fn [k] (reduce max 0 (keep (comp k :out) held)))]
          :when (seq given)]
      {:fence fence, :calls given, :granted (reduce min (keep (comp :granted :out) given)), :deadline (most :deadline)
       :believed-until (most :believed-until), :from (reduce min (map :ended given))
       :left (filter #(and (open? %) (= fence (:fence (:in %))) (#{:release :complete :park :split-replace} (:f %))) calls)})))

(defn- overlap
  "What is wrong with a lease that was granted after another one of the same shard."
  [shard sane? [a b]]
  (let [[call-a call-b] (map (comp first :calls) [a b])
        explained? (some #(< (:since %) (:to call-b)) (:left a))
        believed   (reduce min (:believed-until a) (map :began (:left a)))]
    (cond (and (not explained?) (< (:granted b) (:deadline a)))
          [(wrong (str shard ": fence " (:fence b) " was granted at " (:granted b) ", and fence " (:fence a) " had its lease until " (:deadline a))
                  call-a call-b)]
          (and sane? (< (:from b) believed))
          [(wrong (str shard ": the holder of fence " (:fence a) " still believed when fence " (:fence b) " was there") call-a call-b)])))

(defn- rates-are-sane?
  "Whether no clock was bent beyond the drift margin."
  [margin-ppm ops]
  (not-any? (fn [{:keys [f value]}] (and (= :skew f) (map? value) (some #(< margin-ppm (abs (- 1000000 (:rate-ppm % 1000000)))) (vals value)))) ops))

(defn- exclusive
  [margin-ppm ops calls]
  (let [sane?    (rates-are-sane? margin-ppm ops)
        pairs    (for [[shard calls] (by-shard calls), pair (partition 2 1 (leases calls))] [shard pair])
        twice    (for [[shard calls] (by-shard (filter #(and (ok? %) (grants (:f %))) calls))
                       [fence same]  (group-by fence-of calls)
                       :when         (next (distinct (map (comp :worker :in) same)))]
                   (apply wrong (str shard ": fence " fence " belongs to two workers") same))
        sections (for [[shard calls] (by-shard (filter #(and sane? (ok? %) (= :section (:f %))) calls))
                       [a b]         (partition 2 1 (sort-by (comp :entered :out) calls))]
                   [shard a b])]
    {:checks     (+ (count pairs) (count sections))
     :violations (concat twice
                         (mapcat (fn [[shard pair]] (overlap shard sane? pair)) pairs)
                         (for [[shard a b] sections, :when (and (< (:entered (:out b)) (:left (:out a))) (not= (fence-of a) (fence-of b)))]
                           (wrong (str shard ": two holders were in their sections at the same time") a b)))}))

;; S2

(defn- known-fences
  "Of each shard the highest fence that an answer had shown before a place: a function of shard and place."
  [calls]
  (let [seen (concat (for [call calls, :when (and (ok? call) (or (grants (:f call)) (= :unpark (:f call))))]
                       [(shard-of call) (:to call) (fence-of call)])
                     (for [[call record] (records calls)] [(:shard record) (:to call) (:fence record)]))
        highest (update-vals (group-by first (filter peek seen))
                             (fn [seen] (into (sorted-map) (next (reductions (fn [[_ most] [_ place fence]] [place (max most fence)]) [0 0] (sort-by second seen))))))]
    (fn [shard place] (or (some-> (get highest shard) (rsubseq < place) first val) 0))))

(defn- fenced
  [_ calls]
  (let [known  (known-fences calls)
        judged (filter #(and (ok? %) (or (grants (:f %)) (writes (:f %))) (fence-of %)) calls)
        again  (for [[[shard fence] same] (group-by (juxt shard-of fence-of) (filter (comp grants :f) judged))
                     :when (next (distinct (keep (comp :op-id :in) same)))]
                 (apply wrong (str shard ": fence " fence " was granted twice") same))]
    {:checks     (count judged)
     :violations (concat again
                         (for [{:keys [f since] :as call} judged
                               :let  [shard (shard-of call), fence (fence-of call), most (known shard since)]
                               :when (if (grants f) (<= fence most) (< fence most))]
                           (wrong (str shard ": " (name f) " succeeded under fence " fence ", and " most " was known before") call)))}))

;; S3

(defn- first-ends
  "{subject [status call]}: the first answer by which a shard or a run was known to have ended. `nil` as status: the answer did not say how."
  [calls runs]
  (let [of-runs (for [{:keys [f in out] :as call} (filter ok? calls)
                      :let  [status (or (run-ends f) (when (= :delete-run f) :deleted) (when (= :read-run f) (final? (:status out))))]
                      :when status]
                  [[:run (:run in)] status call])
        ended   (into {} (for [[[_ run] _ call] (reverse (sort-by (comp :to peek) of-runs))] [run call]))]
    (->> (concat of-runs
                 (for [{:keys [f] :as call} (filter ok? calls), :when (shard-ends f)] [(shard-of call) (shard-ends f) call])
                 (for [[call {:keys [shard status]}] (records calls), :when (final? status)] [shard status call])
                 (for [[shard run] runs, :when (ended run)] [shard nil (ended run)]))
         (sort-by (comp :to peek))
         reverse
         (into {} (map (fn [[subject status call]] [subject [status call]]))))))

(defn- final
  [_ calls]
  (let [runs   (runs calls)
        ends   (first-ends calls runs)
        late   (for [{:keys [f in since] :as call} (filter ok? calls)
                     :let  [subject (cond (or (grants f) (writes f) (= :unpark f)) (shard-of call)
                                          (or (run-ends f) (= :register f))        [:run (:run in)])
                            [status end] (get ends subject)]
                     :when (and end (not= call end))]
                 (when (< (:to end) since)
                   (wrong (str (or (:run in) subject) ": " (name f) " succeeded after its end" (when status (str " as " (name status)))) end call)))
        shown  (for [[call {:keys [shard status]}] (records calls)
                     :let  [[ended end] (get ends shard)]
                     :when (and end (< (:to end) (:from call)))]
                 (when (if ended (not= ended status) (not (final? status)))
                   (wrong (str shard ": is shown as " (name status) " after its end" (when ended (str " as " (name ended)))) end call)))
        made?  (set (map (comp :run :in) (filter #(= :register (:f %)) calls)))
        twice  (for [[shard same] (by-shard (filter #(and (ok? %) (shard-ends (:f %))) calls))]
                 (when (next (distinct (map request same)))
                   (apply wrong (str shard ": ended twice") same)))
        alive  (for [{:keys [f in to] :as call} (filter ok? calls), :when (and (= :delete-run f) (made? (:run in)))]
                 (when-not (some #(and (run-ends (:f %)) (= (:run in) (:run (:in %))) (open? %) (< (:since %) to)) calls)
                   (wrong (str (:run in) ": was deleted and had not ended") call)))
        within (for [{:keys [f in out] :as call} (filter ok? calls), :when (and (= :read-run f) (final? (:status out)))]
                 (when-let [open (first (remove (comp final? :status) (:shards out)))]
                   (wrong (str (:run in) ": has ended, and its shard " (:shard open) " has not") call)))
        all    (concat late shown twice alive within)]
    {:checks (count all), :violations (remove nil? all)}))

;; S4

(defn- covered
  "What these ranges cover, as [[start end] ...] in order, nil for no bound; or {:twice key}, which two of them have."
  [ranges]
  (reduce (fn [done {:keys [start end]}]
            (let [[from to] (peek done)]
              (cond (empty? done)                                             [[start end]]
                    (or (nil? to) (nil? start) (neg? (compare start to)))     (reduced {:twice (or start "")})
                    (= start to)                                              (conj (pop done) [from end])
                    :else                                                     (conj done [start end]))))
          []
          (sort-by (comp str :start) ranges)))

(defn- whole
  [_ calls]
  (let [registered (group-by (comp :run :in) (filter #(and (= :register (:f %)) (open? %)) calls))
        reads      (for [{:keys [f in from] :as read} (filter ok? calls)
                         :let  [made (registered (:run in))]
                         ; A registration without an answer may come at any time.
                         :when (and (= :read-run f) (seq made)
                                    (every? (fn [call] (some #(and (ok? %) (= (request call) (request %)) (< (:to %) from)) made)) made))]
                     [read (covered (distinct (mapcat (comp :shards :in) made)))])
        splits     (for [{:keys [f in out] :as call} (filter ok? calls), :when (#{:split-replace :split-residual} f)]
                     (if (= :split-residual f)
                       [call [(:at in)] [(:start (:residual out))]]
                       [call (concat (:cuts in) (:cuts in)) (concat (map :start (next (:children out))) (map :end (butlast (:children out))))]))]
    {:checks     (+ (count reads) (count splits))
     :violations (concat
                   (for [[call wanted made] splits, :when (not= wanted made)]
                     (wrong (str (shard-of call) ": was to be split at " (str/join ", " (distinct wanted)) ", and its parts begin and end at "
                                 (str/join ", " (distinct made)))
                            call))
                   (for [[{:keys [in out] :as read} wanted] reads
                         :let  [shown (covered (remove #(= :split (:status %)) (:shards out)))]
                         :when (not= wanted shown)]
                     (wrong (str (:run in) ": its shards cover " (pr-str shown) ", and registered was " (pr-str wanted)) read)))}))

;; All

(defn judge
  "{:S1 {:valid? :checks :violations [{:message :at}]} ...}. What had nothing to check is unknown. The numbers under `:at` are places in the
  history."
  [{:keys [drift-margin-ppm]} ops]
  (let [calls (judged ops)]
    (into (sorted-map)
          (for [[id rule] {:S1 (partial exclusive drift-margin-ppm), :S2 fenced, :S3 final, :S4 whole}
                :let [{:keys [checks violations]} (rule ops calls)]]
            [id {:valid? (cond (seq violations) false, (zero? checks) :unknown, :else true), :checks checks, :violations (vec violations)}]))))

(defn check
  "The result of `judge`, with an overall `:valid?`. Every workload must give S1,
  S2 and S4 something to check."
  [test ops]
  (let [results (judge test ops)]
    (assoc results :valid? (cond (some (comp false? :valid?) (vals results))
                                 false

                                 (every? (comp true? :valid? results) [:S1 :S2 :S4])
                                 true

                                 :else
                                 :unknown))))
