(ns gossip-rs.nemesis.clock
  "Moves the nodes' wall clocks, and changes the rates of their monotonic clocks.
  A step's value is {node {:wall-ms offset, :rate-ppm rate}}.

  The wall clock is moved outside the server, by one of these methods:

    :kernel    sets the machine's clock (--system-clock)
    :faketime  preloads libfaketime, because containers share the host's clock
    :hook      the server's test hook, where libfaketime is not installed

  Only the hook can change the rate. Nodes get it only if the schedule skews."
  (:require
   [clojure.string :as str]
   [gossip-rs.cluster :as cluster]
   [gossip-rs.db :as gdb]
   [gossip-rs.error :as error]
   [gossip-rs.faults :as faults]
   [gossip-rs.nemesis.step :as step]
   [gossip-rs.node :as node]
   [gossip-rs.remote :as remote]
   [jepsen.control :as c])
  (:import
   (java.math BigDecimal)
   (java.time Instant)))

(def ^:private hook-file (node/path "clock"))
(def ^:private faketime-file (node/path "faketime"))

(def ^:private kernel-marker
  "Exists once a run sets the kernel's clock, so that the next run can reset it."
  (node/path "kernel-clock"))

(def ^:private no-skew
  {:wall-ms 0, :rate-ppm 1000000})

;; The kernel's clock

(def ^:private container-check
  (str "[ -e /.dockerenv ] || [ -e /run/.containerenv ]"
       " || grep -qas container= /proc/1/environ"
       " || systemd-detect-virt --container --quiet"))

(defn system-clock-problem
  "Why a node's kernel clock must not be set, or nil. `boot-ids` maps each other
  machine to its kernel's boot id."
  [{:keys [container? boot-id]} boot-ids]
  (cond
    container?           "it is a container, and shares its host's clock"
    (str/blank? boot-id) "its kernel cannot be identified"
    :else                (some (fn [[machine id]]
                                 (when (= boot-id id)
                                   (str "it shares its kernel with " machine)))
                               boot-ids)))

(defn- require-own-kernel!
  [clocks node]
  (let [boot-id (node/boot-id)
        known   (swap! clocks assoc-in [node :boot-id] boot-id)
        others  (-> (update-vals (dissoc known node) :boot-id)
                    (assoc "the control machine" (node/control-boot-id)))
        facts   {:boot-id    boot-id
                 :container? (remote/repeatable (node/succeeds? :bash :-c container-check))}]
    (when-let [problem (system-clock-problem facts others)]
      (error/usage-error! "--system-clock: refused for " node ": " problem))))

(defn- boot-time-ms
  "When the current node booted, by the control machine's clock."
  []
  (let [uptime-s (parse-double (node/repeatable-sh "read -r up _ </proc/uptime && echo $up"))]
    (- (System/currentTimeMillis) (long (* 1000 uptime-s)))))

(defn kernel-time
  "A shell word for `date`: this time plus the node's uptime. The node does the
  addition, so the result does not depend on how long a command takes to start."
  [boot-ms]
  (str "\"" (Instant/ofEpochMilli boot-ms) " $(cut -d' ' -f1 /proc/uptime) seconds\""))

;; Setting a node's clocks

(defn- decimal
  [number scale]
  (.toPlainString (BigDecimal/valueOf (long number) (int scale))))

(defn- write-atomically
  "The script for a file that the server reads at any moment."
  [file text]
  (str "printf '%b' '" text "' >" file ".new && mv " file ".new " file))

(defn- set-clocks!
  [method {:keys [wall-ms rate-ppm]}]
  (let [offset (str (when-not (neg? wall-ms) "+") (decimal wall-ms 3))
        hook   (str "wall_offset_ms=" (if (= :hook method) wall-ms 0) "\\n"
                    "rate=" (decimal rate-ppm 6) "\\n")]
    (node/repeatable-sh (case method
                          :kernel   (str "touch " kernel-marker " && date -s "
                                         (kernel-time (+ (boot-time-ms) wall-ms)))
                          :faketime (write-atomically faketime-file offset)
                          :hook     "true")
                        " && "
                        (write-atomically hook-file hook))))

(defn- find-faketime
  []
  (not-empty (node/repeatable-sh "ls /usr/lib*/{,*/}faketime/libfaketimeMT.so.1 2>/dev/null"
                                 " | head -n 1")))

(defn- setup-node!
  [clocks test node]
  (when (:system-clock test)
    (require-own-kernel! clocks node))
  (when (some #(= :skew (:f %)) (:schedule test))
    (let [library (find-faketime)
          method  (cond
                    (:system-clock test) :kernel
                    library              :faketime
                    :else                :hook)]
      (swap! clocks assoc-in [node :method] method)
      (set-clocks! method no-skew)
      {:test-flags ["--clock-control" hook-file]
       :env        (when (= :faketime method)
                     {"LD_PRELOAD"              library
                      "FAKETIME_TIMESTAMP_FILE" faketime-file
                      "FAKETIME_NO_CACHE"       "1"
                      ;; Otherwise, timed waits can hang.
                      "DONT_FAKE_MONOTONIC"     "1"})})))

(defn- reset-node!
  [clocks _ node]
  (when-let [method (:method (@clocks node))]
    (set-clocks! method no-skew)))

(defn- teardown-node!
  "A process that is killed leaves libfaketime's shared memory behind."
  [_ _]
  (when (node/exists? kernel-marker)
    (set-clocks! :kernel no-skew))
  (node/repeatable-sh "for file in /dev/shm/{faketime_shm,sem.faketime_sem}_*; do "
                      "grep -qs '^State:.[^ZX]' \"/proc/${file##*_}/status\" "
                      "|| rm -f \"$file\"; done"))

;; Steps

(defn- require-faketime!
  "A static binary ignores the preloaded library."
  [node]
  (when (and (gdb/running?)
             (not (node/succeeds?
                    :bash :-c
                    "grep -q libfaketime /proc/$(pgrep -ox gossip-worker)/maps")))
    (step/no-effect! (str node " has not loaded libfaketime"))))

(defn- skew!
  "Waits until some node has logged its new rate. A paused one does so later."
  [clocks test skews]
  (let [nodes    (keys skews)
        method   #(:method (@clocks %))
        readings (fn []
                   (->> (c/with-nodes test nodes (gdb/log-count "\"clock control\""))
                        vals
                        (reduce +)))
        before   (readings)]
    (c/with-nodes test nodes
      (set-clocks! (method c/*host*) (skews c/*host*))
      (when (= :faketime (method c/*host*))
        (remote/repeatable (require-faketime! c/*host*))))
    (when (some #(not= 1000000 (:rate-ppm %)) (vals skews))
      (cluster/retry 2 #(when (= before (readings))
                          (step/no-effect! "no node logged a new clock rate"))))
    (when (some #(= :hook (method %)) nodes)
      {:note "wall clocks were moved by a test hook, for lack of libfaketime"})))

(defn- with-offsets
  "Adds the offsets in seconds, which Jepsen's clock plot draws."
  [op test skews]
  (assoc op :clock-offsets
         (into {} (for [node (:nodes test)]
                    [node (/ (get-in skews [node :wall-ms] 0) 1000.0)]))))

(defn- start-skew!
  [clocks test {:keys [value], :as op}]
  (step/attempt (with-offsets op test value) #(skew! clocks test value)))

(defn- stop-skew!
  [clocks test op]
  (step/attempt (with-offsets op test {})
                #(step/on-nodes! test (:nodes test) (partial reset-node! clocks))))

;; `clocks` is an atom of {node {:method :boot-id}}.
(defn package
  [_]
  (let [clocks (atom {})]
    {:steps         {:skew        (partial start-skew! clocks)
                     :reset-clock (partial stop-skew! clocks)}
     :setup-node    (partial setup-node! clocks)
     :heal-node     (partial reset-node! clocks)
     :teardown-node teardown-node!
     :perf          #{(faults/plot-style :skew "#C5A0E9")}}))
