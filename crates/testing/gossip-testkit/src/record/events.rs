//! Counts the rare events that occurred in a run. A release sign-off requires each of them in at least one run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use gossip_check::faults::Fault;
use gossip_check::history::{Op, OpType, Value};

/// The number of occurrences of each event, by name.
pub type Counts = BTreeMap<String, u64>;

macro_rules! events {
    ($($(#[$doc:meta])* $event:ident: $name:literal,)*) => {
        /// A code path that short runs may miss.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Event {
            $($(#[$doc])* $event,)*
        }

        impl Event {
            /// All events.
            pub const ALL: &[Event] = &[$(Event::$event),*];

            /// The event's name in reports.
            pub fn name(self) -> &'static str {
                match self { $(Event::$event => $name,)* }
            }
        }
    };
}

events! {
    /// A leader stepped down.
    LeaderSteppedDown: "leader-stepped-down",
    /// A journal segment was filled, and later deleted.
    SegmentRemoved: "segment-removed",
    /// A node wrote a snapshot of its own state.
    SnapshotWritten: "snapshot-written",
    /// A leader sent a snapshot in more than one chunk.
    SnapshotInPieces: "snapshot-in-pieces",
    /// A follower installed the leader's snapshot.
    SnapshotInstalled: "snapshot-installed",
    /// The outcome of a call was unknown to its caller.
    CallUnanswered: "call-unanswered",
    /// A retry got the response of an earlier log entry.
    ResponseReplayed: "response-replayed",
    /// The client library retried a call whose response was lost, and got the original response.
    ClientRetried: "client-retried",
    /// A renewal requested less time than its lease had left.
    ShortRenewal: "short-renewal",
    /// On the shared client, a response arrived before that of an earlier call.
    ResponseOvertaken: "response-overtaken",
    /// A `LeaseGuard` renewed its lease.
    GuardRenewed: "guard-renewed",
    /// A `LeaseGuard` reported a lost lease while its client was disconnected.
    GuardLost: "guard-lost",
    /// `Client::work` returned at the end of a run.
    WorkFinished: "work-finished",
    /// A `gossipctl` worker lost its links to all nodes, while other workers kept theirs.
    WorkerCutOff: "worker-cut-off",
    /// A linearizable backup was checked under load.
    BackupTaken: "backup-taken",
    /// A cluster was restored from a backup and checked.
    BackupRestored: "backup-restored",
    /// A fault hit a leader between a write's effect and its response.
    FaultAtUnanswered: "fault-at-unanswered",
    /// The same, for a forwarded write.
    FaultAtForwarded: "fault-at-forwarded",
    /// A fault hit a node while it received a snapshot.
    FaultAtSnapshot: "fault-at-snapshot",
}

/// The events that a node logs, each with the start of its message. The simulation also injects faults at these.
pub const LOGGED: [(&str, Event); 4] = [
    ("no longer the leader", Event::LeaderSteppedDown),
    ("removed a journal segment", Event::SegmentRemoved),
    ("wrote a snapshot", Event::SnapshotWritten),
    ("loaded the leader's snapshot", Event::SnapshotInstalled),
];

/// The counters of one run. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Events(Arc<Mutex<Counts>>);

impl Events {
    /// Counts one occurrence.
    pub fn add(&self, event: Event) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(event.name().into()).or_default() += 1;
    }

    /// Counts the events in a node's JSON log.
    pub fn add_log(&self, log: &str) {
        log.lines().filter_map(of_log_line).for_each(|event| self.add(event));
    }

    /// Counts the events in a history.
    pub fn add_history(&self, ops: &[Op]) {
        ops.iter().filter_map(of_released_point).for_each(|event| self.add(event));

        let mut calls_by_op_id: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        for op in ops.iter().filter(|op| op.is_client()) {
            let log = |key| op.ext.get("log")?.get(key).and_then(Value::as_i64);
            let field = |key| op.value.get(key).and_then(Value::as_i64).unwrap_or_default();
            let calls = calls_by_op_id.entry(op.value.get("op-id").and_then(Value::name)).or_default();
            *calls += usize::from(op.typ == OpType::Invoke);

            if op.typ == OpType::Info {
                self.add(Event::CallUnanswered);
            }
            if log("effect").zip(log("index")).is_some_and(|(effect, index)| (1..index).contains(&effect)) {
                self.add(Event::ResponseReplayed);
                // The harness made only this call, so the client library sent the earlier attempt.
                if *calls == 1 {
                    self.add(Event::ClientRetried);
                }
            }
            if op.f == "renew" && op.typ == OpType::Ok && field("deadline") - field("granted") > field("lease-ms") {
                self.add(Event::ShortRenewal);
            }
        }
    }

    /// The count of every event, including those that never occurred.
    pub fn counts(&self) -> Counts {
        let mut counts: Counts = Event::ALL.iter().map(|event| (event.name().into(), 0)).collect();
        counts.extend(self.0.lock().unwrap_or_else(PoisonError::into_inner).clone());
        counts
    }
}

fn of_released_point(op: &Op) -> Option<Event> {
    match op.value.get("point").filter(|_| op.f == Fault::Point.stop())?.name()? {
        "unanswered" => Some(Event::FaultAtUnanswered),
        "forwarded" => Some(Event::FaultAtForwarded),
        "snapshot" => Some(Event::FaultAtSnapshot),
        _ => None,
    }
}

fn of_log_line(line: &str) -> Option<Event> {
    let fields: serde_json::Value = serde_json::from_str(line).ok()?;
    let message = fields["message"].as_str()?;
    if message == "sent a snapshot" && fields["pieces"].as_u64() > Some(1) {
        return Some(Event::SnapshotInPieces);
    }
    LOGGED.into_iter().find(|(start, _)| message.starts_with(start)).map(|(_, event)| event)
}

/// The report lines. Empty if the run did not count events.
pub fn summary(counts: &Counts) -> Vec<String> {
    let reached = counts.iter().filter(|(_, count)| **count > 0).map(|(name, count)| format!("{name} {count}"));
    let missed = counts.iter().filter(|(_, count)| **count == 0).map(|(name, _)| name.clone());
    let lists: [(&str, Vec<String>); 2] = [("reached", reached.collect()), ("not reached", missed.collect())];
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
    lists.map(|(title, names)| format!("rare events {title}: {}", names.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use gossip_check::history::read_str;

    use super::*;

    #[test]
    fn a_repeated_response_is_a_retry_of_the_client_only_in_the_first_call() {
        let call = r#"{:process 0 :type :invoke :f :release :value {:op-id "a"} :time 1}
                      {:process 0 :type :ok :f :release :value {:op-id "a"} :log {:index 9 :effect 8} :time 1}"#;
        let events = Events::default();
        events.add_history(&read_str(&[call, call].join("\n")).unwrap());
        assert_eq!(["response-replayed", "client-retried"].map(|name| events.counts()[name]), [2, 1]);
    }

    #[test]
    fn events_are_counted_in_logs_and_histories_and_near_misses_are_not() {
        let events = Events::default();
        events.add_log(concat!(
            "{\"message\":\"sent a snapshot\",\"pieces\":1}\n",
            "not JSON\n",
            "{\"message\":\"sent a snapshot\",\"pieces\":2}\n",
        ));
        let renewal = |deadline: u32, effect: u32| {
            let value = format!("{{:lease-ms 500 :granted 100 :deadline {deadline}}}");
            format!("{{:process 0 :type :ok :f :renew :value {value} :log {{:index 9 :effect {effect}}} :time 1}}\n")
        };
        events.add_history(&read_str(&(renewal(600, 9) + &renewal(601, 0) + &renewal(600, 8))).unwrap());
        let lines = summary(&events.counts());
        assert_eq!(lines[0], "rare events reached: response-replayed 1, short-renewal 1, snapshot-in-pieces 1");
        assert!(lines[1].starts_with("rare events not reached: backup-restored, "), "{lines:?}");
        assert_eq!(summary(&Counts::new()), [""; 0]);
    }
}
