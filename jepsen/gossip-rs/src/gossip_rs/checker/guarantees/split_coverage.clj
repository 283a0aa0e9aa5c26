(ns gossip-rs.checker.guarantees.split-coverage
  "S4: a run's unsplit shards cover its registered ranges, without gaps or
  overlaps."
  (:require
   [clojure.string :as str]
   [gossip-rs.history :as h]))

(def ^:private violation (partial h/violation "S4"))

(defn- union
  "Joins adjacent ranges into [[start end] ...]. If two overlap, it returns
  {:overlap-at key}."
  [ranges]
  (reduce (fn [joined {:keys [start end]}]
            (let [[last-start last-end] (peek joined)]
              (cond
                (empty? joined)
                [[start end]]

                (or (nil? last-end) (nil? start) (neg? (compare start last-end)))
                (reduced {:overlap-at (or start "")})

                (= start last-end)
                (conj (pop joined) [last-start end])

                :else
                (conj joined [start end]))))
          []
          (sort-by (comp str :start) ranges)))

(defn- ^:check check-split
  [{:keys [f in out], :as call}]
  (let [children           (:children out)
        [requested actual] (if (= :split-residual f)
                             [[(:at in)] [(:start (:residual out))]]
                             [(concat (:cuts in) (:cuts in))
                              (concat (map :start (rest children))
                                      (map :end (butlast children)))])]
    (when (not= requested actual)
      (violation (str (h/shard call)
                      ": a split at " (str/join ", " (distinct requested))
                      " created boundaries at " (str/join ", " (distinct actual)))
                 call))))

(defn- ^:excuse registered-before?
  "A registration without a response may still take effect at any time."
  [registrations read]
  (and (seq registrations)
       (every? (fn [tries]
                 (some #(and (h/ok? %) (< (:to %) (:from read))) tries))
               (vals (group-by h/request registrations)))))

(defn- ^:check check-read
  [registrations {:keys [in out], :as read}]
  (let [expected (union (distinct (mapcat (comp :shards :in) registrations)))
        actual   (union (remove #(= :split (:status %)) (:shards out)))]
    (when (not= expected actual)
      (violation (str (:run in) ": its shards cover " (pr-str actual)
                      " instead of " (pr-str expected))
                 read))))

(defn- ^:check repeated-shards
  [{:keys [in out], :as read}]
  (for [[shard listed] (frequencies (map :shard (:shards out)))
        :when          (< 1 listed)]
    (violation (str (:run in) ": a read lists " shard " twice") read)))

(defn- ^:check overlapping-roots
  [[run registrations]]
  (let [successes (filter h/ok? registrations)
        covered   (union (distinct (mapcat (comp :shards :in) successes)))]
    (when (map? covered)
      (apply violation (str run ": its registered ranges overlap at " (:overlap-at covered))
             successes))))

(defn check
  "A correct read counts as a check only if its run has had a split."
  [calls]
  (let [run           (comp :run :in)
        registrations (->> calls
                           (filter #(and (= :register (:f %)) (h/possible? %)))
                           (group-by run))
        splits        (->> (filter h/ok? calls)
                           (filter (comp #{:split-replace :split-residual} :f)))
        split-runs    (set (map run splits))]
    (concat (map check-split splits)
            (keep overlapping-roots registrations)
            (mapcat repeated-shards (filter h/fresh-read? calls))
            (for [read  (filter h/fresh-read? calls)
                  :let  [registrations (registrations (run read))]
                  :when (and (= :read-run (:f read))
                             (registered-before? registrations read))
                  :let  [violation (check-read registrations read)]
                  :when (or violation (split-runs (run read)))]
              violation))))
