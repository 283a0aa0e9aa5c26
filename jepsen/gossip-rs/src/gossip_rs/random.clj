(ns gossip-rs.random
  "Seeded random choices.

  Jepsen calls a generator repeatedly and discards operations that are not due,
  so a shared random number generator would make choices depend on timing.
  Instead, each choice starts a new one from the run's seed and a position."
  (:import
   (java.util SplittableRandom)))

(defn rng
  "A random number generator that depends only on these numbers and names."
  ^SplittableRandom [& seeds]
  (let [mix (fn [^long state seed]
              (unchecked-add (unchecked-multiply state 6364136223846793005)
                             (long (if (int? seed) seed (hash seed)))))]
    (SplittableRandom. (reduce mix 1 seeds))))

(defn below
  "An integer from 0 to n, excluding n."
  [^SplittableRandom rng n]
  (.nextLong rng (long n)))

(defn pick
  "An element of a collection, or nil if it is empty."
  [rng coll]
  (when (seq coll)
    (nth (vec coll) (below rng (count coll)))))

(defn shuffled
  [^SplittableRandom rng coll]
  (let [elements (java.util.ArrayList. ^java.util.Collection coll)]
    (java.util.Collections/shuffle elements rng)
    (vec elements)))

(defn weighted
  "Picks a value from a sequence of [weight value] pairs."
  [rng choices]
  (let [totals (reductions + (map first choices))
        target (below rng (last totals))]
    (second (nth choices (count (take-while #(<= % target) totals))))))

(defn op-id
  "32 hexadecimal digits that identify a request."
  [^SplittableRandom rng]
  (format "%016x%016x" (.nextLong rng) (.nextLong rng)))

(defn seeds
  "An infinite sequence of run seeds, starting with `seed`."
  [seed]
  (let [rng (rng seed)]
    (cons seed (repeatedly #(.nextInt rng Integer/MAX_VALUE)))))
