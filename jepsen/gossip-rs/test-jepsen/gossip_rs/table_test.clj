(ns gossip-rs.table-test
  "The table of checks. It shows that each checker can fail, and that no excuse is
  wider than it should be. The rows are in `gossip-rs.table`."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [clojure.test :refer [deftest is testing]]
   [gossip-rs.checker :as checker]
   [gossip-rs.checker.elle :as elle]
   [gossip-rs.checker.knossos :as knossos]
   [gossip-rs.core :as core]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.options :as options]
   [gossip-rs.recorded :as recorded]
   [gossip-rs.side-load :as side-load]
   [gossip-rs.table :as table]
   [gossip-rs.verify :as verify]
   [gossip-rs.workload :as workload]
   [jepsen.checker :refer [check]]
   [jepsen.store :as store]))

(def ^:private settings
  "Those of the recorded run, under which a workload has all its optional parts."
  (delay
    (let [arguments ["-w" "full-lifecycle" "--nemesis" "fault-points" "--nodes" "3"
                     "--time-limit" "20" "--seed" "1"]
          options   (assoc (options/parse "test" arguments) :concurrency 5)]
      (core/settings options (verify/plan options)))))

(defn- checkers-of
  [name]
  (let [opts (assoc @settings :workload name)]
    (:checkers (side-load/add-to (workload/build opts) opts))))

(def ^:private checkers
  "Those of all workloads. For a key that several have, it is the recorded workload's."
  (delay
    (->> (concat (workload/names) [(:workload @settings)])
         (into {} (map checkers-of))
         checker/deciding)))

(defn- result
  "Runs one checker. `run` is its calls, or what differs from the recorded run."
  [k run]
  (let [{:keys [calls nemesis files], :as run} (if (map? run) run {:calls run})
        test (merge @settings {:nodes ["n1"], :start-time "now"} (:settings run))]
    (fixtures/with-folder
      (fn [folder]
        ;; Drawing an anomaly takes longer than finding it.
        (with-redefs [store/base-dir (str folder)
                      knossos/draw!  (constantly nil)
                      elle/draw!     (constantly nil)]
          (doseq [[name text] (merge table/files files)
                  :when       text]
            (spit (store/path! test name) text))
          (check (@checkers k) test (recorded/history (or calls recorded/calls) nemesis) {}))))))

(defn- explanation
  [{:keys [violations wrong unseen missing-logs summary cause]}]
  (str/join "\n" (concat (map #(str (:id %) " " (:message %)) violations)
                         wrong
                         unseen
                         missing-logs
                         (keep identity [summary cause]))))

(defn- check-row
  [[k :as path] {:keys [subject verdict says], [within beyond] :sizes, edit :edit}]
  (testing (str path " " subject " " says)
    (let [control (get-in {k (result k (edit within))} path)
          defect  (result k (edit beyond))
          own     (get-in {k defect} path)]
      (is (true? (:valid? control)) (explanation control))
      (is (= verdict (:valid? defect) (:valid? own)))
      (is (re-find says (explanation own))))))

(deftest each-control-passes-and-each-defect-does-not
  (doseq [[path rows] table/rows
          row         rows]
    (check-row path row)))

(deftest each-checker-passes-the-recorded-run-and-has-a-row
  (doseq [k    (keys @checkers)
          :let [result (result k recorded/calls)
                parts  (filter (comp :valid? result) (keys result))]]
    (is (true? (:valid? result)) (str k " " (explanation result)))
    (doseq [path (cons [k] (map (partial vector k) parts))]
      (is (seq (table/rows path)) (str path " has no row")))))

(defn- tagged-functions
  []
  (->> (all-ns)
       (filter #(str/starts-with? (ns-name %) "gossip-rs."))
       (mapcat (comp vals ns-interns))
       (filter (comp (some-fn :check :excuse) meta))))

(deftest each-check-and-each-excuse-has-a-row
  ;; Building the workloads loads their namespaces.
  (force checkers)
  (let [subjects  (set (map :subject (mapcat val table/rows)))
        bad-lines (str/split-lines (slurp (io/resource "bad-log-lines.txt")))]
    (is (empty? (remove subjects (concat (tagged-functions) bad-lines))))))
