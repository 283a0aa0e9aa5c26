(ns gossip-rs.edits
  "Functions that edit one call of `gossip-rs.recorded`.")

(defn response
  "Changes fields of the response."
  [call & {:as fields}]
  (update call :out merge fields))

(defn request
  "Changes fields of the request, which a response repeats."
  [call & {:as fields}]
  (-> (update call :in merge fields)
      (response fields)))

(defn at
  "Changes the lease clock at which the call was decided."
  [call clock]
  (assoc-in call [:log :clock] clock))

(defn accepted
  [call]
  (-> (dissoc call :error)
      (assoc :type :ok, :out (:in call))
      (assoc-in [:log :effect] (:index (:log call)))))

(defn rejected
  [call reason]
  (-> (dissoc call :out)
      (assoc :type :fail, :error [reason "edited"])
      (assoc-in [:log :effect] 0)))

(defn unsent
  "Makes the call fail before it reaches the log."
  [call]
  (dissoc (rejected call :transport) :log))

(defn unanswered
  [call]
  (assoc (unsent call) :type :info, :to Long/MAX_VALUE))

(defn during
  "A copy of `call` that begins just before the response to `other`, and ends just after it."
  [other call]
  (assoc call :from (- (:to other) 1/4), :to (+ (:to other) 1/2)))

(defn after
  "A copy of `call` that begins just after the response to `other`."
  [other call]
  (assoc call :from (+ (:to other) 1/4), :to (+ (:to other) 1/2)))
