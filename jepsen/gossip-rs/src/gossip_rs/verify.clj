(ns gossip-rs.verify
  "What `gossip-verify` is asked for: the faults of a run, and the verdict on what came of it. It does both for the local tier too, so that a seed
  means the same everywhere."
  (:require [clojure.edn :as edn]
            [clojure.java.io :as io]
            [clojure.java.shell :as shell]
            [clojure.string :as str]
            [clojure.walk :as walk]))

(def repo "The checkout: what was built is in its target folder." (.getCanonicalFile (io/file "../..")))

(def bin-dir
  "The folder of the built programs. GOSSIP_BIN_DIR names another one, relative
  to the checkout."
  (-> (.toPath repo)
      (.resolve ^String (or (not-empty (System/getenv "GOSSIP_BIN_DIR")) "target/release"))
      .toFile))

(def worker "What nodes run unless the user names something else." (str (io/file bin-dir "gossip-worker")))

(def program (str (io/file bin-dir "gossip-verify")))

(defn scanner "The gossip-scan of the same build as this gossip-worker." [worker] (io/file (.getParentFile (io/file worker)) "gossip-scan"))

(defn contract
  "The newest descriptor set that a build left, or nil."
  []
  (->> (file-seq (io/file bin-dir "build"))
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
  "What a run of these options does, or {:refused why}. The plan has:

    :workload :nemesis :seed :lease-ms :digest
    :schedule         the faults
    :beginnings       for each step that ends a fault, the index of the one that began it
    :max-extension-s  how much longer the load may run if the nemesis is late
    :records-syncs?   whether the nodes must run on disks that can lose power
    :missing-sync?    whether the mutant is planted in the disk instead of the program
    :planner :rules :must-overlap?
    :drift-margin-ppm :lease-lost :ask-elsewhere  the service's margin and error reasons"
  [{:keys [nodes mutant] :as options}]
  (let [values {"--workload"         (:workload options)
                "--nemesis"          (:nemesis options)
                "--nodes"            (count nodes)
                "--node-names"       (str/join "," nodes)
                "--time-limit"       (:time-limit options)
                "--concurrency"      (:concurrency options)
                "--rate"             (:rate options)
                "--test-seed"        (:test-seed options)
                "--planner"          (:planner options)
                "--nemesis-interval" (:nemesis-interval options)
                "--overlap"          (:overlap options)
                "--long-faults"      (:long-faults options)
                "--schedule"         (:schedule-file options)
                "--old-bin"          (:old-bin options)
                "--tls"              (:tls options)
                "--mutant"           mutant
                "--worker"           (when mutant (.getAbsolutePath (io/file (:bin options))))}
        flags  (for [[flag value] values
                     :when value]
                 (if (true? value)
                   flag
                   (str flag "=" value)))
        {:keys [exit out err]} (apply ask "plan" flags)
        planned (when (zero? exit)
                  (edn/read-string out))]
    (cond (:rules planned)
          (update planned :schedule (partial named nodes))

          (or planned (str/includes? err "unexpected argument"))
          {:refused (str program " is older than this checkout: cargo build --release")}

          :else
          {:refused (-> (str/trim err)
                        (str/replace #"^gossip-verify: " "")
                        (str/replace "--worker" "--bin"))})))

(defn start-monitor!
  "Starts measuring CPU starvation. Returns a function that stops it. The result
  goes into the run's folder, where `judge!` finds it."
  [folder]
  (let [process (.start (ProcessBuilder. ^java.util.List [program "monitor" (str folder)]))]
    (fn []
      (.close (.getOutputStream process))
      (.waitFor process))))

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
