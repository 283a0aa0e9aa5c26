(ns gossip-rs.key-space
  "Keys and ranges. A key is four bytes, written in hexadecimal. A range is a
  map with :start and :end, where nil means unbounded. A lease is a range with
  a :cursor, the last key that was processed.")

(def ^:private size
  (bit-shift-left 1 32))

(def max-roots
  "The service's limit on the shards that a run is registered with."
  10000)

(defn- ->key
  [number]
  (when (< 0 number size)
    (format "%08x" number)))

(defn- ->number
  "A faulty service may return a longer key, which is rounded up."
  [k default]
  (cond
    (nil? k)        default
    (< 8 (count k)) (inc (Long/parseLong (subs k 0 8) 16))
    :else           (Long/parseLong k 16)))

(defn- position
  "The lease's cursor, or the start of its range if it has none."
  [{:keys [cursor start]}]
  (->number (or cursor start) 0))

(defn roots
  "Divides all keys into n shards of a run."
  [run n]
  (let [boundary #(->key (quot (* % size) n))]
    (mapv (fn [i]
            {:shard (str run "-" i)
             :start (boundary i)
             :end   (boundary (inc i))})
          (range n))))

(defn advance
  "The key `distance` after the cursor, or the range's last key."
  [lease distance]
  (let [current  (position lease)
        last-key (dec (->number (:end lease) size))]
    (->key (max 1 current (min (+ current distance) last-key)))))

(defn invalid-cursor
  "A key before the cursor or past the range, or nil if there is none."
  [{:keys [start end], :as lease}]
  (let [previous (dec (position lease))]
    (if (< (->number start 0) previous)
      (->key previous)
      end)))

(defn split-points
  "n evenly spaced keys after the cursor, or nil if too few keys are left."
  [lease n]
  (let [current   (position lease)
        remaining (- (->number (:end lease) size) current)]
    (when (< 64 remaining)
      (mapv #(->key (+ current (quot (* remaining %) (inc n))))
            (range 1 (inc n))))))
