(ns gossip-rs.verify
  "What `gossip-verify` is asked for: the faults of a run, and the verdict on what came of it. It does both for the local tier too, so that a seed
  means the same everywhere."
  (:require [clojure.edn :as edn]
            [clojure.java.io :as io]
            [clojure.java.shell :as shell]
            [clojure.string :as str]
            [clojure.walk :as walk]))

(def repo "The checkout: what was built is in its target folder." (.getCanonicalFile (io/file "../..")))

(def worker "What nodes run unless the user names something else." (str (io/file repo "target/release/gossip-worker")))

(def program (str (io/file repo "target/release/gossip-verify")))

(defn scanner "The gossip-scan of the same build as this gossip-worker." [worker] (io/file (.getParentFile (io/file worker)) "gossip-scan"))

(defn contract
  "The newest descriptor set that a build left, or nil."
  []
  (->> (file-seq (io/file repo "target/release/build"))
       (filter #(= "gossip_descriptors.bin" (.getName ^java.io.File %)))
       (sort-by #(.lastModified ^java.io.File %))
       last))

(defn- ask
  [& arguments]
  (try (apply shell/sh program (map str arguments))
       (catch java.io.IOException _
         {:exit 127, :out "", :err (str program " is not there: cargo build --release")})))

(defn- named
  "A schedule for these nodes, which it calls n1, n2 and so on."
  [nodes schedule]
  (walk/postwalk-replace (into {} (map-indexed (fn [i node] [(str "n" (inc i)) node])) nodes) schedule))

(defn plan
  "What a run of these options does: {:workload :nemesis :seed :lease-ms :digest :schedule}; or {:refused why}. The plan also has the
  service's rules: `:drift-margin-ppm`, and two sets of error reasons, `:lease-lost` and `:ask-elsewhere`."
  [{:keys [workload nemesis nodes time-limit concurrency rate test-seed old-bin tls]}]
  (let [options {"--workload" workload, "--nemesis" nemesis, "--nodes" (count nodes), "--time-limit" time-limit, "--concurrency" concurrency
                 "--rate" rate, "--test-seed" test-seed, "--old-bin" old-bin}
        flags   (cond-> (for [[flag value] options, :when (some? value)] (str flag "=" value)) tls (conj "--tls"))
        {:keys [exit out err]} (apply ask "plan" flags)]
    (if (zero? exit)
      (let [planned (edn/read-string out)]
        (if (:drift-margin-ppm planned)
          (update planned :schedule (partial named nodes))
          {:refused (str program " is older than this checkout: cargo build --release")}))
      {:refused (str/replace (str/trim err) #"^gossip-verify: " "")})))

(defn schedule-text
  "A schedule as it is stored and printed: one step a line."
  [schedule]
  (str "[" (str/join "\n " (map pr-str schedule)) "]\n"))

(defn judge!
  "Judges the history in a run's folder together with `note`, and writes the reports there. Gives the report and the verdict; without one there is
  only what was said."
  [folder note]
  (spit (io/file folder "run.edn") (prn-str note))
  (let [verdict (io/file folder "verdict.edn")
        _       (io/delete-file verdict true)
        {:keys [out err]} (ask "judge" folder)]
    (if (.isFile verdict)
      {:report out, :verdict (edn/read-string (slurp verdict))}
      {:report (str out err), :verdict {:valid? :unknown, :error (str/trim err)}})))
