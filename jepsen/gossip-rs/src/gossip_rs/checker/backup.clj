(ns gossip-rs.checker.backup
  "Checks backups and the restore.

  A backup must be intact, and include every write that was acknowledged before
  it was requested (S8). The restored cluster must have the same shards (S8). It
  must refuse the original's leases, and exceed its fences (S2) and log indexes."
  (:require
   [gossip-rs.history :as h])
  (:import
   (java.security MessageDigest)
   (java.util Arrays)))

(def ^:private checksum-bytes 32)

(defn- header-field
  [header name]
  (some-> (re-find (re-pattern (str "\"" name "\":(\\d+)")) header)
          second
          parse-long))

(defn inspect
  "Returns a backup's log :index and whether it is :intact?, or nil if it is
  incomplete. A backup has a format line, a JSON line, the state, and the SHA-256
  of all that."
  [^bytes backup]
  (when-let [header (re-find #"\A.*\n.*\n" (String. backup "ISO-8859-1"))]
    (let [length (alength backup)
          end    (int (+ (count header) (or (header-field header "bytes") 0)))
          digest (MessageDigest/getInstance "SHA-256")]
      (when (<= (+ end checksum-bytes) length)
        {:index   (header-field header "index")
         :intact? (Arrays/equals (.digest digest (Arrays/copyOfRange backup 0 end))
                                 (Arrays/copyOfRange backup end length))}))))

(defn differences
  "The first few shards whose records differ, as {:shard :expected :found}."
  [expected found]
  (let [by-name  #(into {} (map (juxt :shard identity)) %)
        expected (by-name expected)
        found    (by-name found)]
    (vec (take 3 (for [shard (sort (distinct (concat (keys expected) (keys found))))
                       :when (not= (expected shard) (found shard))]
                   {:shard    shard
                    :expected (pr-str (expected shard))
                    :found    (pr-str (found shard))})))))

(defn- ^:excuse newest-writes
  "A sorted map from a position to the last write in the log that was acknowledged by then."
  [calls]
  (let [writes (sort-by :to (filter (comp :effect :log) calls))
        newest (reductions (partial max-key (comp :index :log)) (first writes) (rest writes))]
    (into (sorted-map) (map vector (map :to writes) newest))))

(defn- ^:check check-backup
  [writes {{:keys [node index intact?]} :out, :as call}]
  (let [newest (some-> (rsubseq writes < (:from call)) first val)]
    (cond
      (not intact?)
      (h/violation "S8" (str "a backup from " node " has a wrong checksum") call)

      (and newest (< index (:index (:log newest))))
      (h/violation "S8"
                   (str "a backup from " node " ends at entry " index ", but entry "
                        (:index (:log newest)) " was acknowledged before it began")
                   newest
                   call))))

(defn- ^:check check-restore
  [{{:keys [differences renewed original restored]} :out, :as call}]
  (let [violation #(h/violation %1 (str "the restored cluster " %2) call)]
    (concat (for [{:keys [shard expected found]} differences]
              (violation "S8" (str "has " shard " as " found " instead of " expected)))
            (for [{:keys [fence]} renewed]
              (violation "S2" (str "renewed the old lease with fence " fence)))
            (for [[id k] [["S2" :fence] ["S8" :index]]
                  :when  (and restored (<= (k restored) (k original)))]
              (violation id (str "issued " (name k) " " (k restored)
                                 ", which is not above the original's "
                                 (k original)))))))

(defn check
  [_ history]
  (let [calls      (h/calls history)
        writes     (newest-writes calls)
        backups    (filter #(and (h/ok? %) (= :backup (:f %))) calls)
        restore    (first (filter #(= :restore (:f %)) calls))
        violations (-> (into [] (keep (partial check-backup writes)) backups)
                       (into (check-restore restore)))]
    {:valid?     (h/verdict violations (and (seq backups) (h/ok? restore)))
     :summary    (str (count backups) " backups; "
                      (if (h/ok? restore)
                        (str "restored " (:compared (:out restore)) " shards")
                        (str "no restore: " (get-in restore [:error 1] "not reached"))))
     :violations violations
     :too-little-evidence? (or (nil? restore) (h/ssh-failed? restore))}))
