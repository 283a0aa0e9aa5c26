(ns gossip-rs.table
  "The rows of `gossip-rs.table-test`. Each edits the recorded run in two sizes: one
  that must pass, and one just beyond it."
  (:require
   [clojure.java.io :as io]
   [clojure.string :as str]
   [gossip-rs.checker.backup :as backup]
   [gossip-rs.checker.elle :as elle]
   [gossip-rs.checker.guarantees :as guarantees]
   [gossip-rs.checker.guarantees.exclusivity :as exclusivity]
   [gossip-rs.checker.guarantees.fencing :as fencing]
   [gossip-rs.checker.guarantees.split-coverage :as split-coverage]
   [gossip-rs.checker.guarantees.terminal-states :as terminal-states]
   [gossip-rs.checker.nodes :as nodes]
   [gossip-rs.checker.outcomes :as outcomes]
   [gossip-rs.checker.shard-history :as shard-history]
   [gossip-rs.checker.watch :as watch]
   [gossip-rs.edits :refer [accepted after at during rejected request response unanswered unsent]]
   [gossip-rs.fixtures :as fixtures]
   [gossip-rs.history :as h]
   [gossip-rs.part.forwarded :as forwarded]
   [gossip-rs.recorded :as recorded :refer [call first-of until whole without]]
   [gossip-rs.verify :as verify]))

(defn- fails
  "A row for `subject`. `edit` makes a run from each of the two `sizes`. The first must
  pass, and the second must fail with a message that matches `says`."
  [subject says sizes edit]
  {:subject subject, :verdict false, :says says, :sizes sizes, :edit edit})

(defn- unknown
  "Like `fails`, for a run that shows too little."
  [& arguments]
  (assoc (apply fails arguments) :verdict :unknown))

;; The calls to the shard lifecycle-2, in their order. Times are on the lease clock.

(def grant "Fence 1, until 25282." (call 382))
(def checkpoint "Id 14000026, in log entry 255." (call 406))
(def release (call 424))
(def regrant "Fence 2, until 27643." (call 454))
(def stale-write "Id 14000029, rejected because of fence 1." (call 474))
(def late-write "Fence 2, rejected at 27821." (call 492))
(def takeover "Fence 3, at 28658." (call 520))
(def completion (call 539))
(def write-after-end (call 550))

;; The calls to lifecycle-1, whose checkpoint has the id 14000014.

(def residual-split (call 276))
(def split (call 293))
(def child-grant (call 330))

;; The calls to main-11, in their order.

(def park (call 407))
(def skip (call 432))
(def read-of-done (call 1161))

;; The calls to the run side-0, in their order.

(def early-deletion (call 275))
(def cancellation (call 294))
(def write-after-cancellation (call 314))

(def registration (first-of :register))
(def final-read "Of the run main, in which main-0 ends at 15555555." (call 2119))

(def current-write (request stale-write :fence 2))
(def renewal (request (assoc current-write :f :renew) :cursor nil))
(def late-release (assoc late-write :f :release))
(def early-takeover (response takeover :granted 27642, :deadline 29642))
(def other-grant (request takeover :op-id "other"))

(defn- with-first-shard
  [read k value]
  (assoc-in read [:out :shards 0 k] value))

(def ^:private knossos-rows
  "`gossip-rs.differential-test` covers the rules of the models. These are the excuses."
  [(unknown :evidence #"^0 shards" [[grant] []] identity)
   (fails #'h/possible? #"refused with lease-held" [unanswered unsent]
          #(until (% late-release) (at early-takeover 27642)))
   (fails #'h/stale? #"shows the status" [true false]
          #(until (request read-of-done :status :parked, :stale? %)))
   (fails #'outcomes/first-successes #"complete: .* refused with shard-terminal" [358 359]
          #(until (update (after completion completion) :log assoc :index 359, :effect %)))
   (fails #'outcomes/decided? #"must be refused|does not apply" [unsent identity]
          #(until (% current-write)))
   (fails #'shard-history/lost-grants #"shows the fence 4" [unanswered unsent]
          #(until (% (after late-write (request other-grant :lease-ms 500)))
                  (response takeover :fence 4)))
   (fails #'shard-history/lost-grants #"shows the fence 4|lease-held" [837 838]
          #(until (unanswered (after late-write (request other-grant :lease-ms %)))
                  (response takeover :fence 4)))
   (fails #'shard-history/unseen-creations #"refused with shard-not-found" [unanswered unsent]
          #(until (% split) child-grant))
   (fails #'shard-history/first-fences #"shows the fence 4" [during after]
          #(vector (first-of :create-run) registration
                   (unanswered (% registration (request (call 338) :run "lifecycle")))
                   (response grant :fence 4)))])

(def ^:private elle-rows
  [(fails #'elle/anomaly-violations #"L .* show G-single-item-realtime" [[14000026] []]
          #(until (response regrant :ids %) takeover))
   (fails #'elle/anomaly-violations #"show duplicate-elements" [[14000026] [14000026 14000026]]
          #(until (response takeover :ids %)))
   (fails #'elle/foreign-ids #"no worker wrote to it: 1" [[14000026] [14000026 1]]
          #(until (response takeover :ids %)))
   (fails #'h/root #"no worker wrote to it: 14000026" [[14000014] [14000026]]
          #(until checkpoint (response child-grant :ids %)))
   (fails #'h/merge-retries #"show G1a" [unanswered unsent]
          #(until (% stale-write) (response takeover :ids [14000026 14000029])))
   (unknown :evidence #"no checkpoint succeeded" [identity unanswered]
            #(until (% checkpoint)))])

(defn- believed-after
  "The holder of `lease` relies on it for these nanoseconds after the response to `other`."
  [lease other nanoseconds]
  (response lease :believed-until (+ (:ended other) nanoseconds)))

(defn- skewed
  [rate-ppm calls]
  {:calls   calls
   :nemesis [{:process :nemesis, :type :info, :f :skew, :value {"n1" {:rate-ppm rate-ppm}}}]})

(defn- sections
  "Two sections on main-3 that overlap by these nanoseconds. The first has fence 2."
  [nanoseconds second-fence]
  (let [later (call 1840)]
    [(response (call 172) :left (+ (:entered (:out later)) nanoseconds), :believed-until h/never)
     (request later :fence second-fence, :worker "w1")
     grant
     release
     regrant]))

(def ^:private s1-rows
  [(fails #'exclusivity/lease-overlap #"S1 .* granted 1 ms before" [27643 27642]
          #(until (response takeover :granted %)))
   (fails #'exclusivity/lease-overlap #"granted 1 ms before" [28658 28659]
          #(until (response (accepted renewal) :deadline %) takeover))
   (fails #'exclusivity/interval-overlaps #"still did" [0 1]
          #(until (believed-after regrant takeover %) takeover))
   (fails #'exclusivity/shared-fences #"belongs to two workers" ["w13" "w1"]
          #(until (after takeover (request takeover :worker %))))
   (fails #'exclusivity/interval-overlaps #"still did" [0 1]
          #(sections % 8))
   (fails #'exclusivity/interval-overlaps #"still did" [2 3]
          #(sections 1 %))
   (fails #'exclusivity/clock-regression #"went back by 1 ms" [27821 27820]
          #(until late-write (at takeover %)))
   (fails #'exclusivity/may-release? #"granted 1 ms before" [unanswered unsent]
          #(until (% late-release) early-takeover))
   (fails #'exclusivity/may-release? #"granted 1 ms before" [:park :split-residual]
          #(until (accepted (assoc late-write :f %)) early-takeover))
   (fails #'exclusivity/released-before? #"granted 1 ms before" [during after]
          #(until early-takeover (accepted (% takeover (request late-release :op-id "other")))))
   (fails #'exclusivity/relied-until #"still did" [0 1]
          #(until (believed-after grant regrant 1000)
                  (assoc release :began (+ (:ended regrant) %))
                  regrant))
   (fails #'guarantees/within-drift-margin? #"still did" [1100001 1100000]
          #(skewed % (until (believed-after regrant takeover 1) takeover)))
   (fails #'guarantees/within-drift-margin? #"still did" [899999 900000]
          #(skewed % (sections 1 8)))
   (fails #'guarantees/within-drift-margin? #"granted 1 ms before" [27643 27642]
          #(skewed 1200000 (until (response takeover :granted %))))])

(def ^:private s2-rows
  [(fails #'fencing/repeated-fences #"S2 .* granted twice" [takeover other-grant]
          #(until (during takeover %)))
   (fails #'fencing/old-fences #"acquire succeeded with fence 2" [3 2]
          #(until (response takeover :fence %)))
   (fails #'fencing/old-fences #"checkpoint succeeded with fence 1" [2 1]
          #(until (accepted (request stale-write :fence %))))
   (fails #'fencing/old-fences #"the fence was already 3" [2 3]
          #(until (after late-write (request (first-of :unpark) :shard "lifecycle-2", :fence %))
                  takeover))
   (fails #'fencing/old-fences #"the fence was already 3" [2 3]
          #(until (after late-write (request read-of-done :shard "lifecycle-2", :fence %))
                  takeover))
   (fails #'h/with-first-tries #"checkpoint succeeded with fence 1" [during after]
          #(until (unanswered (% regrant stale-write)) (accepted stale-write)))])

(def ^:private s3-rows
  [(fails #'terminal-states/late-mutations #"S3 .* checkpoint succeeded .* as done" [during after]
          #(whole (accepted (% completion write-after-end))))
   (fails #'terminal-states/late-mutations #"side-0-0: checkpoint succeeded" [identity accepted]
          #(whole (% write-after-cancellation)))
   (fails #'terminal-states/late-mutations #"fail-run succeeded .* as cancelled" [during after]
          #(whole (% cancellation (request (assoc cancellation :f :fail-run) :op-id "other"))))
   (fails #'terminal-states/late-reads #"was read as split .* as done" [:done :split]
          #(whole (response read-of-done :status %)))
   (fails #'terminal-states/late-reads #"was read as parked" [during after]
          #(whole (% skip (response read-of-done :status :parked))))
   (fails #'terminal-states/repeated-ends #"ended twice" [{} {:op-id "other"}]
          #(whole (during completion (request completion %))))
   (fails #'terminal-states/changed-responses #"got another response" [28658 28659]
          #(whole (after takeover (response takeover :granted %))))
   (fails #'terminal-states/refused-retries #"retried complete was refused" [during after]
          #(whole (% completion (rejected completion :shard-terminal))))
   (fails #'terminal-states/early-deletions #"deleted before it had ended" [unanswered unsent]
          #(until (% cancellation) write-after-cancellation (call 338)))
   (fails #'terminal-states/early-deletions #"deleted before it had ended" [during after]
          #(whole (accepted early-deletion) (% early-deletion cancellation)))
   (fails #'terminal-states/unfinished-shards #"has ended, but main-0 has not" [:done :parked]
          #(whole (with-first-shard final-read :status %)))])

(def ^:private s4-rows
  [(fails #'split-coverage/check-split #"S4 .* a split at 040001f2" ["040001f1" "040001f2"]
          #(until (request split :cuts [%])))
   (fails #'split-coverage/check-split #"boundaries at 040001f1, 040001f0" ["040001f1" "040001f0"]
          #(until (assoc-in split [:out :children 0 :end] %)))
   (fails #'split-coverage/check-split #"created boundaries at 04ccce19" ["04ccce18" "04ccce19"]
          #(until (assoc-in residual-split [:out :residual :start] %)))
   (fails #'split-coverage/check-read #"cover .*15555554" ["15555555" "15555554"]
          #(whole (with-first-shard final-read :end %)))
   (fails #'split-coverage/check-read #"overlap-at" ["15555555" "15555556"]
          #(whole (with-first-shard final-read :end %)))
   (fails #'split-coverage/repeated-shards #"lists main-1 twice" ["main-0" "main-1"]
          #(whole (with-first-shard final-read :shard %)))
   (fails #'split-coverage/overlapping-roots #"ranges overlap at 03333333" ["03333333" "03333334"]
          #(until (assoc-in registration [:in :shards 0 :end] %) split))
   (fails #'split-coverage/registered-before? #"cover .*15555554" [unanswered identity]
          #(whole (% (after split (request registration :run "main", :shards [], :op-id "other")))
                  (with-first-shard final-read :end "15555554")))])

(def ^:private evidence-rows
  [(unknown #'guarantees/check #"S4 0 checks" [(call 313) write-after-end] until)
   (unknown #'guarantees/check #"S3 0 checks" [(call 313) split] until)
   (unknown #'guarantees/check #"S1 0 checks" [(call 313) release] until)])

(def files
  "The folder of the recorded run, for one node."
  {"deaths.edn"           ""
   "n1/gossip-worker.log" (recorded/text "gossip-worker.log")})

(defn- logged
  [program line]
  {:files {(str "n1/" program ".log") (str (files "n1/gossip-worker.log") line)}})

(def ^:private nodes-rows
  [(fails #'nodes/deaths #"n1 exited unexpectedly: bye" ["" "{:node \"n1\", :last-line \"bye\"}"]
          #(hash-map :files {"deaths.edn" %}))
   (fails #'nodes/log-failures #"log of gossip-scan on n1" ["" "thread 'main' panicked at"]
          #(logged "gossip-scan" %))
   (fails "panicked at" #"log of gossipctl on n1" ["" "thread 'main' panicked at"]
          #(logged "gossipctl" %))
   (fails "\"level\":\"ERROR\"" #"log of n1" ["{\"level\":\"WARN\"}" "{\"level\":\"ERROR\"}"]
          #(logged "gossip-worker" %))
   (fails "stack backtrace" #"log of n1" ["" "stack backtrace:"]
          #(logged "gossip-worker" %))
   (fails "clock control file ignored" #"log of n1" ["clock control" "clock control file ignored"]
          #(logged "gossip-worker" %))
   (unknown :evidence #"exits were not monitored" ["" nil]
            #(hash-map :files {"deaths.edn" %}))
   (unknown :evidence #"no log of n1" ["" nil]
            #(hash-map :files {"n1/gossip-worker.log" %}))])

(def backup (first-of :backup))
(def restore "The original cluster has reached fence 17 and entry 1328." (first-of :restore))

(def ^:private backup-rows
  [(fails #'backup/check-backup #"S8 .* wrong checksum" [true false]
          #(whole (response backup :intact? %)))
   (fails #'backup/check-backup #"S8 .* ends at entry 254" [255 254]
          #(vector checkpoint (after checkpoint (response backup :index %)) restore))
   (fails #'backup/newest-writes #"ends at entry 254" [during after]
          #(vector checkpoint (% checkpoint (response backup :index 254)) restore))
   (fails #'backup/check-restore #"S8 .* has main-0 as" [[] [{:shard "main-0"}]]
          #(whole (response restore :differences %)))
   (fails #'backup/check-restore #"S2 .* renewed the old lease" [[] [{:fence 17}]]
          #(whole (response restore :renewed %)))
   (fails #'backup/check-restore #"S2 .* issued fence 17" [18 17]
          #(whole (assoc-in restore [:out :restored :fence] %)))
   (fails #'backup/check-restore #"S8 .* issued index 1328" [1329 1328]
          #(whole (assoc-in restore [:out :restored :index] %)))
   (unknown :evidence #"no restore" [identity unanswered] #(whole (% restore)))
   (unknown :evidence #"^0 backups" [:watch :backup] without)])

(def watch "Its two events are at the entries 18 and 24, with no done shard." (first-of :watch))

(defn- with-event
  [number k value]
  (assoc-in watch [:out :events number k] value))

(def ^:private watch-rows
  [(fails #'watch/check-watch #"S8 .* went back from entry 25 to 24" [24 25]
          #(whole (with-event 0 :applied %)))
   (fails #'watch/check-watch #"S8 .* 1 done shards instead of 0" [0 1]
          #(whole (with-event 1 :done %)))
   ;; Entry 81 has the first completion.
   (fails #'watch/check-watch #"0 done shards instead of 1" [80 81]
          #(whole (with-event 1 :applied %)))
   (fails #'watch/check-watch #"S6 .* never delivered the change in entry 23" [22 23]
          #(whole (response watch :expected %)))
   (fails #'watch/done-bounds #"2 done shards instead of 0" [1 2]
          #(whole (unanswered (request completion :run "main")) (with-event 1 :done %)))
   (fails #'watch/done-bounds #"1 done shards instead of 0" [unanswered unsent]
          #(whole (% (request completion :run "main")) (with-event 1 :done 1)))
   (unknown :evidence #"^0 watches" [:backup :watch] without)])

(def forward (first-of :forward))

(def ^:private forwarded-rows
  [(fails #'forwarded/violation #"S8 .* was lost" [:unknown :created]
          #(whole (response forward :outcome %, :exists? false)))
   (fails #'forwarded/violation #"L .* took effect" [:unknown :rejected]
          #(whole (response forward :outcome %)))
   (unknown :evidence #"1 writes" [{} {:outcome :rejected, :exists? false}]
            #(vector (response forward %)))])

(def set-update "Adds the element 1." (first-of :update-set))
(def set-read (first-of :read-set))
(def without-first-element (update-in set-read [:out :elements] subvec 1))

(def ^:private set-rows
  [(fails :lost #"S2 the set lacks #\{1\}" [unanswered identity]
          #(whole (% set-update) without-first-element))
   (fails :unexpected #"wrongly has #\{10\}" [1 10]
          #(whole (update-in set-read [:out :elements] conj %)))
   (unknown :evidence #"0 updates" [identity unanswered] #(whole (% set-read)))])

(defn- quiet-phase
  "The run in which `gossip-verify` has checked the real samples, with this line of metrics."
  [line]
  (fixtures/with-folder
    (fn [folder]
      (let [file (io/file folder "quiet.edn")]
        (spit file (str/replace (recorded/text "quiet.edn") "gossip_waiters 0" line))
        (whole (assoc (first-of :quiet) :out (verify/check-quiet file)))))))

(def ^:private quiet-rows
  [(fails :at-rest #"gossip_waiters is 1" ["gossip_waiters 0" "gossip_waiters 1"] quiet-phase)
   (unknown :evidence #"gossip_waiters is missing" ["gossip_waiters 0" ""] quiet-phase)
   (unknown :evidence #"not reached" [:digest :quiet] without)])

(def ^:private digest-rows
  [(fails :states #"" [0 7] #(whole (response (first-of :digest) :exit %)))
   (unknown :evidence #"" [0 8] #(whole (response (first-of :digest) :exit %)))
   (unknown :evidence #"not reached" [:quiet :digest] without)])

(def ^:private coverage-rows
  [(unknown :outcomes #"never occurred: park ok" [identity unanswered]
            #(cons (% park) (without :park)))
   (unknown :outcomes #"never occurred: park ok" ["main" "lifecycle"]
            #(cons (request park :run %) (without :park)))
   (unknown :outcomes #"never occurred: complete-run run-unfinished" [:run-unfinished :transport]
            #(cons (rejected (first-of :complete-run) %) (without :complete-run)))])

(def rows
  "By the path to a verdict in the run's results."
  {[:linearizable]   knossos-rows
   [:elle]           elle-rows
   [:guarantees]     evidence-rows
   [:guarantees :S1] s1-rows
   [:guarantees :S2] s2-rows
   [:guarantees :S3] s3-rows
   [:guarantees :S4] s4-rows
   [:nodes]          nodes-rows
   [:backups]        backup-rows
   [:watches]        watch-rows
   [:forwarded]      forwarded-rows
   [:set]            set-rows
   [:quiet]          quiet-rows
   [:digest]         digest-rows
   [:coverage]       coverage-rows})
