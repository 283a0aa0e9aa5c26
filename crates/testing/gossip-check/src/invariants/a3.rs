//! Invariant A3, waits: a queued caller gets a free shard, a watcher sees a change, and a wait ends, within 3 s of when that is due.
//!
//! Each `:wait` op times one such event. The bound, and the periods in which it applies, are those of [A1](super::a1).

use super::a1::{self, Window};
use crate::availability::health::Health;
use crate::availability::{Outage, Writes};
use crate::facts::Facts;
use crate::findings::Tally;
use crate::history::{Call, Value, seconds};

/// The `:for` of each kind of wait, and what it means if the event is late.
const KINDS: [(&str, &str); 3] = [
    ("shard", "a queued caller did not get a free shard"),
    ("change", "a watcher did not see a change"),
    ("timeout", "a queued call outlasted its stated wait"),
];

/// A client does not queue again for the rest of a wait that is shorter than this, in nanoseconds.
const EARLY: i64 = 1_000_000_000;

/// The commits before a grant that slow disks delay: the grant to a cancelled caller, and a refusal because of it.
const EARLIER_COMMITS: i64 = 2;

/// If this many waits of one kind show nothing, that kind was not tested. Fewer may all have met faults.
const MAX_TRIES: usize = 5;

/// Returns the tally, and the kinds of wait that a history with waits has not tested. `stall` returns for how long the machine stalled
/// between two times.
pub(crate) fn check(
    facts: &Facts<'_>,
    nodes: &[String],
    (writes, health): (&Writes<'_, '_>, &Health<'_>),
    stall: &dyn Fn(i64, i64) -> i64,
) -> (Tally, Vec<&'static str>) {
    let windows = a1::windows(facts, nodes, writes, health);
    let all: Vec<&Call<'_>> = facts.calls.iter().filter(|call| call.f() == "wait").collect();
    let (mut tally, mut untested) = (Tally::default(), Vec::new());
    for (kind, complaint) in KINDS {
        let is_of_kind = |call: &&Call<'_>| call.input("for").and_then(Value::name) == Some(kind);
        let waits: Vec<&Call<'_>> = all.iter().copied().filter(is_of_kind).collect();
        let count_before = tally.count;
        for wait in &waits {
            let Some((due, end)) = wait.output_int("due").zip(wait.end_time()) else { continue };
            let happened = wait.output("happened?").is_some_and(Value::is_truthy);
            let exceeds = |window: &Window<'_>| {
                let part = Outage { from: due.max(window.from), to: end.min(window.to) };
                let part = Some(part).filter(|part| part.from < part.to)?;
                let disks = health.disk_time(&window.majority, EARLIER_COMMITS * a1::COMMIT_SYNCS, part.from, part.to);
                let bound = a1::bound(health, &window.majority, part) + disks + stall(part.from, part.to);
                (part.length() > bound).then(|| {
                    format!(
                        "{complaint} for {} from {} (bound {}), although {} were connected and had no fault",
                        seconds(part.length()),
                        seconds(part.from),
                        seconds(bound),
                        window.majority.join(", ")
                    )
                })
            };
            let early = due.saturating_sub(end);
            let message = if kind == "timeout" && happened && early > EARLY {
                Some(format!("a queued call was refused {} before its stated wait had ended", seconds(early)))
            } else {
                windows.iter().find_map(exceeds)
            };
            if happened || message.is_some() {
                tally.add(message.map(|message| facts.violation(message, [wait.end()])));
            }
        }
        let tries = if waits.is_empty() { all.len() } else { waits.len() };
        if tally.count == count_before && tries >= MAX_TRIES {
            untested.push(kind);
        }
    }
    (tally, untested)
}
