//! Checks a history whose responses lack log positions. [`wgl`](crate::wgl) searches for an order that the
//! [`model`](crate::model) allows.
//!
//! Searching a whole tenant would take too long. So the attempts of each request are merged into one operation, and
//! each shard and each run's status is searched separately. If a search gives up, its result is unknown.
//!
//! The search detects fewer violations than a replay, and accepts the service's behaviour when in doubt.
//! A rejection only shows whether the run or shard existed. The orders found for two shards need not agree.
//! Child names, quotas, lease limits and the first fence after a deletion are not checked.

mod across;
mod observed;
mod operations;
mod part;
mod run;
mod shard;
mod shards;

use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use crate::evidence::Evidence;
use crate::facts::Facts;
use crate::findings::Findings;
use crate::history::{HistoryError, Op};
use crate::wgl::Limits;
use part::Partition;

/// The minimum number of responses for a parallel search. With fewer, threads cost more than they save.
const WORTH_THREADS: u64 = 4_096;

/// A history, split into parts that are searched separately.
#[derive(Debug)]
pub struct Partitions<'a> {
    runs: Vec<Partition<'a, run::RunModel>>,
    shards: Vec<Partition<'a, shard::ShardModel>>,
    /// Findings that needed no search.
    found: Findings,
}

impl<'a> Partitions<'a> {
    /// # Errors
    /// The ops are not a valid history, or a call lacks a required key.
    pub fn new(ops: &'a [Op]) -> Result<Self, HistoryError> {
        Self::of(&Facts::new(ops, None)?)
    }

    pub(crate) fn of(facts: &Facts<'a>) -> Result<Self, HistoryError> {
        let mut parts = Partitions { runs: Vec::new(), shards: Vec::new(), found: Findings::default() };
        let found = &mut parts.found;
        let clock = across::Maxima::new(facts, "granted");
        across::check_applied(facts, found);
        across::check_presence(facts, found);
        for recorded in operations::by_run(facts, found)? {
            across::check_coverage(&recorded, found);
            parts.shards.extend(shards::parts(facts, &recorded, &clock, found));
            if !recorded.run.is_empty() {
                parts.runs.push(run::part(&recorded, found));
            }
        }

        if found.count == 0 {
            // The search has no operation with which to compare the reads and rejections.
            return Ok(parts);
        }

        let mut evidence = Evidence::default();
        let mut answered = HashSet::new();
        for call in &facts.calls {
            // `operations` counts the calls that reuse an op id.
            let is_repetition =
                call.ok() && call.op_id().is_some_and(|id| !answered.insert((id, call.f(), call.shard())));
            if !is_repetition && call.reason().as_deref() != Some("op-id-conflict") {
                evidence.add(call);
            }
        }
        for (id, count) in evidence.counts {
            *found.counts.entry(id).or_default() += count;
        }
        Ok(parts)
    }

    /// Searches each part for a valid order. The time limit covers all parts together.
    pub fn search(&self, limits: Limits) -> Findings {
        let deadline = Instant::now() + limits.time;
        let left = || Limits { time: deadline.saturating_duration_since(Instant::now()), ..limits };
        let mut found = self.found.clone();
        self.runs.iter().for_each(|part| part.search(left(), &mut found));
        let next = AtomicUsize::new(0);
        let work = |mut found: Findings| {
            while let Some(part) = self.shards.get(next.fetch_add(1, Ordering::Relaxed)) {
                part.search(left(), &mut found);
            }
            found
        };
        let threads =
            if found.count < WORTH_THREADS { 1 } else { std::thread::available_parallelism().map_or(1, usize::from) };
        std::thread::scope(|scope| {
            let others: Vec<_> =
                (1..threads.min(self.shards.len())).map(|_| scope.spawn(|| work(Findings::default()))).collect();
            let mut found = work(found);
            for other in others {
                let more = other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                found.broken.extend(more.broken);
                found.unsure.extend(more.unsure);
            }
            found.broken.sort_by_cached_key(|one| (one.violation.ops.last().copied(), one.violation.message.clone()));
            found.unsure.sort();
            found
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history;

    /// The invariants that the search finds violated if these calls on shard `s` all succeed.
    fn violated(calls: &[&str]) -> Vec<&'static str> {
        let value = r#":run "r" :shard "s" :worker "w" :fence 1 :lease-ms 100"#;
        let register = ("register", r#":run "r" :shards [{:shard "s"}] :start? true"#);
        let limit = ("set-run-limit", r#":run "r" :limit 1"#);
        let calls = [register, limit].into_iter().chain(calls.iter().map(|f| (*f, value)));
        let mut text = String::new();
        for (time, (f, value)) in calls.enumerate() {
            for kind in ["invoke", "ok"] {
                text += &format!("{{:process 0 :type :{kind} :f :{f} :time {time} :value {{{value}}}}}\n");
            }
        }
        let ops = history::read_str(&text).unwrap();
        let found = Partitions::new(&ops).unwrap().search(Limits::default());
        found.broken.iter().map(|broken| broken.id.id()).collect()
    }

    #[test]
    fn only_a_parked_shard_can_be_skipped_and_it_stays_done() {
        assert_eq!(violated(&["acquire", "park", "skip"]), [""; 0]);
        assert_eq!(violated(&["acquire", "skip"]), ["S3"]);
        assert_eq!(violated(&["acquire", "park", "skip", "unpark"]), ["S3"]);
    }
}
