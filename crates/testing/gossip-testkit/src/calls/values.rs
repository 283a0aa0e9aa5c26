//! Converts the client's types to the checker's types, which are serialized into the history.

use std::time::Duration;

use gossip_check::history::Value;
use gossip_check::model::{self, Lease, Shard};
use gossip_client::{LeaseRef, LogPlace, Member, ShardInfo};

use super::answers::{Answered, cursor, range, status};
use crate::record::clock::Clock;

pub(super) fn number(n: u64) -> Value {
    Value::Int(i64::try_from(n).unwrap_or(i64::MAX))
}

pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The history value of a section under this lease.
pub(super) fn section(lease: &LeaseRef) -> Value {
    let run = super::run_of(&lease.shard);
    Value::map([("run", run), ("shard", &lease.shard), ("worker", &lease.worker)]).with("fence", number(lease.fence))
}

/// The history value of a log position.
pub(super) fn log(place: &LogPlace) -> Value {
    let LogPlace { index, effect_index, lease_clock_ms } = *place;
    Value::map([("index", number(index)), ("effect", number(effect_index)), ("clock", number(lease_clock_ms))])
}

/// The history value of a successful call: the request plus its response.
pub(super) fn with_answer(clock: Clock, sent: Value, answered: &impl Answered) -> Value {
    let value = answered.answer().to_value(sent);
    match answered.believed_until() {
        Some(until) => value.with("believed-until", clock.place(until.as_nanos())),
        None => value,
    }
}

/// A shard's record as returned by reads.
pub fn record(info: &ShardInfo) -> Value {
    let lease = |lease: &gossip_client::LeaseRecord| Lease {
        worker: lease.worker[..].into(),
        granted: lease.granted_ms,
        deadline: lease.deadline_ms,
        latest: lease.deadline_ms,
    };
    let shard = Shard {
        range: range(&info.range),
        status: status(info.status.name()),
        fence: info.fence,
        lease: info.lease.as_ref().map(lease),
        cursor: info.cursor.as_ref().map(cursor),
        metadata: info.metadata[..].into(),
        // Histories do not record this field.
        skipped: false,
    };
    model::record(&info.shard, &shard)
}

/// The gossip keys whose values stop changing when writes stop. Load metrics never stop changing.
const SETTLED: [&str; 4] = ["role", "leader", "build", "applied"];

/// The version of a gossip value that only increases: a node's applied log index, or the term of its leader.
pub(super) fn version(key: &str, value: &str) -> Option<i64> {
    match key {
        "applied" => value.parse().ok(),
        "leader" => value.rsplit_once('@')?.1.parse().ok(),
        _ => None,
    }
}

/// A node's view of the cluster: node to key to value, with the version where there is one.
pub(super) fn view(members: &[Member]) -> Value {
    let fact = |key: &str, value: &str| {
        let entry = Value::map([("value", value)]);
        version(key, value).map_or(entry.clone(), |version| entry.with("version", version))
    };
    let of = |member: &Member| {
        let health = format!("{:?}", member.health()).to_ascii_lowercase();
        let known =
            [("health", health.as_str()), ("address", member.address.as_str())].map(|(key, v)| (key, fact(key, v)));
        let published = SETTLED.iter().filter_map(|&key| Some((key, fact(key, member.facts.get(key)?))));
        Value::map(known.into_iter().chain(published))
    };
    Value::map(members.iter().map(|member| (member.node.as_str(), of(member))))
}
