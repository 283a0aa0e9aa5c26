(ns gossip-rs.membership
  "Removes nodes from the group and adds them again, empty. Another fault can
  interrupt a change; the next `grow!` then finishes it.

  A node is `:out?` from the request for its removal until it is started again,
  and `:removed?` once the removal is confirmed and its data is deleted."
  (:require [clojure.string :as str]
            [gossip-rs.client :as client]
            [gossip-rs.db :as gdb]
            [jepsen.control :as c]
            [jepsen.db :as db]))

(defn retry-for
  "Calls `f` until it returns. Rethrows its exception after `seconds`."
  [seconds f]
  (let [deadline (+ (System/currentTimeMillis) (* 1000 seconds))]
    (loop []
      (if-let [[result] (try [(f)]
                             (catch Exception e
                               (when (< deadline (System/currentTimeMillis))
                                 (throw e))))]
        result
        (do (Thread/sleep 200)
            (recur))))))

(defn- at-leader
  "Calls `f` with a function that sends a request to the leader, and with the
  members as the leader sees them. Another node's list may be out of date."
  [test f]
  (let [leader (or (gdb/leader test)
                   (throw (ex-info "there is no leader" {:error [:no-leader "there is no leader"]})))]
    (gdb/with-channels test
      (fn [channels]
        (let [call (fn [method request]
                     (client/call-node test channels leader (str "ClusterService/" method) request 3000))]
          (f call (:members (call "Members" {}))))))))

(defn- change!
  "Adds or removes a node, and retries until the leader's list shows the change."
  [test node wanted? seconds]
  (retry-for seconds
             #(at-leader test
                         (fn [call members]
                           (let [listed? (contains? (set (map :node members)) node)]
                             (cond (= wanted? listed?) nil
                                   wanted?             (call "AddNode" {:node node, :address (client/endpoint test node)})
                                   :else               (call "RemoveNode" {:node node})))))))

(defn shrink!
  "Removes a node from the group, stops it and deletes its data."
  [test node seconds]
  (c/on-nodes test [node] (fn [test node]
                            (c/su (gdb/look-for-death! test node))))
  ; It stops by itself once it is removed.
  (gdb/mark! test node :out? true, :up? false)
  (change! test node false seconds)
  (c/on-nodes test [node] (fn [test node]
                            (db/kill! (:db test) test node)
                            (c/su (gdb/wipe! test node))))
  (gdb/mark! test node :removed? true, :damaged? false))

(defn grow!
  "Adds the removed nodes again, and returns them."
  [test seconds]
  (mapv (fn [node]
          (when-not (gdb/is? test node :removed?)
            (shrink! test node seconds))
          (change! test node true seconds)
          (gdb/mark! test node :joined? true)
          (c/on-nodes test [node] (partial db/start! (:db test)))
          (gdb/mark! test node :out? false, :removed? false)
          node)
        (gdb/which test :out?)))

(defn await-voters!
  "Waits until every node votes. Before that, the loss of another node's data
  could destroy the majority."
  [test seconds]
  (retry-for seconds
             #(at-leader test
                         (fn [_ members]
                           (let [voters (set (map :node (filter :voter members)))]
                             (when-let [missing (seq (remove voters (:nodes test)))]
                               (throw (ex-info (str (str/join ", " missing) " did not vote within " seconds " s")
                                               {}))))))))
