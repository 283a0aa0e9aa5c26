//! Checks that span shards, which the per-shard search does not cover.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::observed::{natural, status};
use super::operations::Recorded;
use crate::facts::{Facts, finds_nothing, is_fresh, is_of_service, records};
use crate::findings::{Broken, Findings};
use crate::guarantees::Invariant::{S3, S4, S8};
use crate::history::{Call, Name, Value};
use crate::model::{Mutation, Range, Status, read_range};

/// The successive maxima of a monotonic service-wide counter, each with the call that returned it.
pub(super) struct Maxima<'a>(Vec<(u64, Call<'a>)>);

impl<'a> Maxima<'a> {
    pub(super) fn new(facts: &Facts<'a>, key: &str) -> Self {
        let answers = facts.calls.iter().filter(|call| call.ok() && is_of_service(call.f()));
        let mut observed: Vec<_> = answers.filter_map(|call| Some((natural(call.output(key))?, *call))).collect();
        observed.sort_by_cached_key(|(_, call)| call.end());
        observed.dedup_by(|(later, _), (highest, _)| later <= highest);
        Maxima(observed)
    }

    /// The highest value returned before a position.
    pub(super) fn before(&self, place: usize) -> Option<(u64, Call<'a>)> {
        self.0[..self.0.partition_point(|(_, call)| call.completed_at < Some(place))].last().copied()
    }
}

/// A linearizable read must not return an older state than any earlier response.
pub(super) fn check_applied(facts: &Facts<'_>, found: &mut Findings) {
    let applied = Maxima::new(facts, "applied");
    for call in facts.calls.iter().filter(|call| call.ok() && is_of_service(call.f())) {
        if let Some((highest, before)) = applied.before(call.at)
            && let Some(observed) = natural(call.output("applied"))
            && observed < highest
            && is_fresh(call)
        {
            let message = format!(
                "a linearizable read returned entry {observed}, after an earlier call had returned entry {highest}"
            );
            found.broken.push(Broken::new(S8, message, [&before, call]));
        }
    }
}

/// Once a response has mentioned a shard, the shard must be found and listed until its run is deleted.
pub(super) fn check_presence(facts: &Facts<'_>, found: &mut Findings) {
    let mut known: HashMap<Name<'_>, BTreeMap<Name<'_>, &Call<'_>>> = HashMap::new();
    for (shard, since) in facts.known_shards() {
        known.entry(facts.runs.of(&shard)).or_default().insert(shard, since);
    }
    let lists = |call: &Call<'_>| call.f() == "read-run" && call.ok() && call.output("shards").is_some();
    for call in facts.calls.iter().filter(|call| (lists(call) || finds_nothing(call)) && is_fresh(call)) {
        let run = facts.run_of(call);
        let Some(known) = known.get(&run).filter(|_| !facts.may_be_deleted(&run, call.end())) else { continue };
        let listed: HashSet<Name<'_>> = records(call).map(|(shard, _)| shard).collect();
        let is_missed =
            |shard: &Name<'_>| if call.ok() { !listed.contains(shard) } else { call.shard().as_ref() == Some(shard) };
        if let Some((shard, since)) = known.iter().find(|(shard, since)| since.end() < call.at && is_missed(shard)) {
            found.broken.push(Broken::new(S8, format!("shard {shard} has disappeared"), [since, call]));
        }
    }
}

/// Root shards must not overlap.
/// In each read of the run, the leaf shards must cover the roots exactly,
/// and must be finished if the run has ended.
pub(super) fn check_coverage(Recorded { run, calls, operations }: &Recorded<'_>, found: &mut Findings) {
    let mut broken =
        |id, what, call: &Call<'_>| found.broken.push(Broken::new(id, format!("run {run}: {what}"), [call]));

    let mut roots: HashMap<&str, &Range> = HashMap::new();
    // Ranges from unanswered registrations. `None` if they disagree.
    let mut lost: HashMap<&str, Option<&Range>> = HashMap::new();
    for operation in operations {
        let Mutation::Register { shards, .. } = &operation.mutation else { continue };
        for root in shards {
            if operation.is_answered {
                roots.insert(&root.shard, &root.range);
            } else {
                lost.entry(&root.shard).or_insert(Some(&root.range)).take_if(|range| **range != root.range);
            }
        }
        if operation.is_answered && joined(roots.values().copied().cloned()).is_none() {
            broken(S4, "the registered root shards overlap or have an empty range", &operation.call);
        }
    }

    let status_of = |record: &Value| record.some("status").and_then(status);
    for call in calls.iter().filter(|call| call.f() == "read-run" && call.ok() && is_fresh(call)) {
        let observed = || records(call).map(|(_, record)| record);
        let has_ended = call.output("status").and_then(status).is_some_and(Status::is_over);
        if has_ended && observed().filter_map(status_of).any(|status| !status.is_over()) {
            broken(S3, "the run has ended, but one of its shards has not", call);
        }

        if observed().any(|record| record.get("start").is_none() || status_of(record).is_none()) {
            continue;
        }
        let leaves = joined(observed().filter(|record| status_of(record) != Some(Status::Split)).map(read_range));
        let root = |shard: &str| roots.get(shard).copied().map(Some).or_else(|| lost.get(shard).copied());
        let owned: Option<Vec<&Range>> = records(call).filter_map(|(shard, _)| root(&shard)).collect();
        let owned = owned.filter(|roots| !roots.is_empty());
        if leaves.is_none() || owned.is_some_and(|roots| joined(roots.into_iter().cloned()) != leaves) {
            broken(S4, "its shards do not cover the registered ranges exactly", call);
        }
    }
}

/// Merges adjacent ranges. Returns `None` if two overlap or one is empty.
fn joined(ranges: impl Iterator<Item = Range>) -> Option<Vec<Range>> {
    let mut ranges: Vec<Range> = ranges.collect();
    ranges.sort_by(|a, b| a.start.cmp(&b.start));
    let mut joined: Vec<Range> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            _ if !range.owns(&range.start) => return None,
            Some(last) if last.owns(&range.start) => return None,
            Some(last) if last.end == range.start => last.end = range.end,
            _ => joined.push(range),
        }
    }
    Some(joined)
}
