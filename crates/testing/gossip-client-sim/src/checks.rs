//! Checks a run. `gossip-check` judges the responses, and whether two workers relied on one shard. The other checks compare the
//! client's documented behavior with the log and the outages.

use std::collections::BTreeSet;

use gossip_check::invariants::Invariant::{S1, S2, S3, S4, S5, S7};
use gossip_check::judge::{Options, Validity, judge};
use gossip_client::{Error, LEASE_LOST, Lost};
use gossip_core::coordination::{Answer, Op};

use crate::environment::{Millis, TICK};
use crate::faults::Outages;
use crate::history;
use crate::log::{Entry, Log};
use crate::record::{Call, CallEnd, DEADLINE, Hold, HoldEnd, Record, Watch};

/// Guarantees A1 and A3: while the cluster serves, a call gets its response and a watcher sees a change within this time.
const PROMPT: Millis = 3_000;
/// The time for a connection, a redirect and a commit.
const ROUND_TRIPS: Millis = 300;
/// The timeout of one attempt.
const ATTEMPT: Millis = 1_000;

/// The error starts with the name of the violated rule.
pub(crate) type Checked = Result<(), String>;

fn ensure(holds: bool, what: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(what()) }
}

pub(crate) fn check(record: &Record, log: &Log, outages: &[Outages]) -> Checked {
    check_history(record, log)?;
    check_reliance(record, log)?;
    check_definite_errors(record, log)?;
    let about = |what: &dyn std::fmt::Debug, why: String| format!("{why}: {what:?}");
    let Record { calls, holds, watches } = record;
    calls.iter().try_for_each(|it| check_call(it, log, &outages[it.worker]).map_err(|why| about(it, why)))?;
    holds.iter().try_for_each(|it| check_hold(it, log, &outages[it.worker]).map_err(|why| about(it, why)))?;
    watches.iter().try_for_each(|it| {
        let what = (it.worker, &it.run, it.from..it.to);
        check_watch(it, log, &outages[it.worker]).map_err(|why| about(&what, why))
    })
}

fn check_history(record: &Record, log: &Log) -> Checked {
    let lines = history::build(record, log).map_err(|why| format!("S5: {why}"))?;
    let invariants = [S1, S2, S3, S4, S5, S7].into();
    let options = Options { invariants, rates_are_sane: Some(true), ..Options::default() };
    let verdict = judge(&lines, &options).map_err(|error| format!("history: {error}"))?;
    if let Some((rule, violation)) = verdict.violations().next() {
        return Err(format!("{rule}: {}", violation.message));
    }
    // The log explains every unanswered call, so the checker has no reason to be undecided.
    let replay = verdict.linearizability.filter(|found| found.checker == "replay" && found.validity == Validity::True);
    ensure(replay.is_some(), || "history: the checker could not replay it".into())
}

/// The checker needs two workers that rely on a shard at once. The log already shows when one relies on it for too long.
fn check_reliance(record: &Record, log: &Log) -> Checked {
    for call in &record.calls {
        let Some(end) = &call.end else { continue };
        let entry = end.place.and_then(|place| log.entries.get(&place.effect_index));
        if let Some((until, expiry)) = end.believed_until.zip(entry.and_then(expiry)) {
            ensure(until <= expiry, || format!("S1: the lease may expire at {expiry} ms: {call:?}"))?;
        }
    }
    for hold in &record.holds {
        let entries = || log.entries.values().filter(|entry| entry.took_effect && is_under(hold, entry));
        let expiry = entries().filter(|entry| entry.at <= hold.to).filter_map(expiry).max().unwrap_or(0);
        let release = entries().find(|entry| matches!(entry.command.op, Op::Release { .. })).map(|entry| entry.at);
        let end = release.map_or(expiry, |release| release.min(expiry));
        ensure(hold.to <= end, || format!("S1: the shard may be free from {end} ms: {hold:?}"))?;
    }
    Ok(())
}

/// The checker needs an attempt that took effect. A definite error is already wrong if the client could not know that none would.
fn check_definite_errors(record: &Record, log: &Log) -> Checked {
    let mut seen = BTreeSet::new();
    // A repeated call does not answer for the attempts of the first one.
    for call in record.calls.iter().filter(|call| seen.insert(call.op_id)) {
        let Some(CallEnd { at, outcome: Err(Error { definite: true, .. }), .. }) = call.end else { continue };
        for attempt in log.attempts.values().filter(|attempt| attempt.op_id == call.op_id) {
            ensure(attempt.rejected_at.is_some_and(|rejected| rejected <= at), || {
                format!("call: its error is definite, but the attempt of {} ms was not rejected: {call:?}", attempt.at)
            })?;
        }
    }
    Ok(())
}

/// When the lease from this grant or renewal expires, unless it is renewed or the leader changes.
fn expiry(entry: &Entry) -> Option<Millis> {
    match entry.command.op {
        Op::Acquire { lease_ms, .. } | Op::Claim { lease_ms, .. } | Op::Renew { lease_ms, .. } => {
            Some(entry.at + lease_ms)
        }
        _ => None,
    }
}

/// Whether the entry granted the guard's lease, or is a write under it.
fn is_under(hold: &Hold, entry: &Entry) -> bool {
    let lease = match &entry.outcome {
        Ok(Answer::Granted(grant)) => Some((&grant.shard, grant.fence)),
        _ => entry.command.op.lease().map(|lease| (&lease.shard, lease.fence)),
    };
    lease.is_some_and(|(shard, fence)| shard.as_str() == hold.lease.shard && fence.0 == hold.lease.fence)
}

fn check_call(call: &Call, log: &Log, outages: &Outages) -> Checked {
    let Some(end) = &call.end else { return Ok(()) };
    if let Some(place) = end.place {
        let op_id = log.entries.get(&place.index).map(|entry| entry.command.op_id.0);
        ensure(op_id == Some(call.op_id), || "call: the response belongs to another request".into())?;
    }
    let wait_end = call.from + call.wait;
    ensure(end.at <= wait_end + DEADLINE + ROUND_TRIPS, || "call: it outlasted its deadline".into())?;
    let served = outages.longest_service(wait_end, end.at);
    ensure(served <= PROMPT, || format!("A1: no response although the cluster served for {served} ms"))?;
    match &end.outcome {
        Err(error) if end.place.is_none() && error.reason != LEASE_LOST => {
            ensure(end.at + ROUND_TRIPS >= call.from + DEADLINE, || "call: it gave up before its deadline".into())
        }
        Err(error) if matches!(&error.reason[..], "LEASE_HELD" | "NO_SHARD_FREE") => {
            ensure(end.at + 1_000 >= wait_end, || "A3: its wait ended early".into())
        }
        _ => Ok(()),
    }
}

fn check_hold(hold: &Hold, log: &Log, outages: &Outages) -> Checked {
    let writes = || log.entries.values().filter(|entry| is_under(hold, entry));
    let renewals = || writes().filter(|entry| matches!(entry.command.op, Op::Renew { .. }));
    if let Some(rejected) = renewals().find(|entry| entry.outcome.is_err()) {
        let served = outages.longest_service(rejected.at, hold.to);
        ensure(served <= ATTEMPT + ROUND_TRIPS, || format!("guard: it ignored a rejection at {} ms", rejected.at))?;
    }
    // The notice is a tenth of the lease. Half of it allows for late timers.
    let warning = hold.believed_until.saturating_sub(hold.length / 20).max(hold.from + TICK);
    ensure(hold.to <= warning, || format!("guard: it had not warned its holder by {warning} ms"))?;
    match hold.end {
        HoldEnd::Lost(Lost::Unconfirmed | Lost::Finished) => {
            let outage = outages.span(hold.to.saturating_sub(hold.length), hold.to);
            let is_excused = outage + ROUND_TRIPS > hold.length * 45 / 100;
            ensure(is_excused, || format!("guard: it lost its lease in an outage of only {outage} ms"))
        }
        HoldEnd::Lost(Lost::Refused(_)) => {
            let is_rejected = writes().any(|entry| entry.outcome.is_err() && entry.at <= hold.to);
            ensure(is_rejected, || "guard: it reports a rejection that never happened".into())
        }
        HoldEnd::GivenUp if outages.longest_service(hold.to, hold.to + PROMPT) == PROMPT => {
            let is_released = writes().any(|entry| matches!(entry.command.op, Op::Release { .. }));
            ensure(is_released, || "guard: it did not release its lease".into())?;
            let is_renewed = renewals().any(|entry| log.received[&entry.command.op_id.0].0 > hold.to + PROMPT);
            ensure(!is_renewed, || "guard: it renews a lease that was given up".into())
        }
        HoldEnd::GivenUp | HoldEnd::Completed => Ok(()),
    }
}

fn check_watch(watch: &Watch, log: &Log, outages: &Outages) -> Checked {
    if let Some(pair) = watch.seen.windows(2).find(|pair| pair[0].1 >= pair[1].1) {
        return Err(format!("watch: it repeated a change or went back: {pair:?}"));
    }
    let changes = log.entries.iter().filter(|(_, entry)| entry.took_effect && entry.command.run.as_str() == watch.run);
    for (index, entry) in changes {
        let seen_at = watch.seen.iter().find(|(_, seen)| seen >= index).map(|(at, _)| *at);
        ensure(seen_at.is_some() || watch.error.is_some(), || format!("watch: it ended without change {index}"))?;
        let served = outages.longest_service(entry.at.max(watch.from), seen_at.unwrap_or(watch.to));
        ensure(served <= PROMPT, || format!("A3: change {index} of {} ms was not seen for {served} ms", entry.at))?;
    }
    let Some(error) = &watch.error else { return Ok(()) };
    let served = outages.longest_service(watch.to.saturating_sub(DEADLINE), watch.to);
    ensure(served <= PROMPT, || format!("watch: it failed although the cluster served for {served} ms: {error}"))
}
