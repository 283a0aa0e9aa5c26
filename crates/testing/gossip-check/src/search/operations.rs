//! Merges the attempts of each request into one operation, and checks invariant S5:
//! an op id has one effect and one response.
//!
//! Invariant S5 holds only while the op id is in the service's op log.
//! Evictions are not recorded, so the check tests whether an eviction was possible.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};

use super::observed::{Observed, mutation};
use crate::facts::{Facts, is_of_service, made, refusal};
use crate::findings::{Broken, Findings};
use crate::guarantees::Invariant::S5;
use crate::history::{Call, HistoryError, Map, Name, name};
use crate::model::{ANSWER_BYTES, ANSWERS, Mutation, Write};

/// A mutation that took effect, or may have.
#[derive(Debug)]
pub(super) struct Operation<'a> {
    pub(super) mutation: Mutation,
    /// The position of the first attempt that was not rejected.
    pub(super) from: usize,
    /// The first successful attempt, if there is one.
    pub(super) call: Call<'a>,
    /// If `false`, the mutation may take effect at any later time, or never.
    pub(super) is_answered: bool,
}

/// The calls and operations of one run.
#[derive(Debug)]
pub(super) struct Recorded<'a> {
    /// The run's name. Empty for shards whose run is unknown.
    pub(super) run: Name<'a>,
    pub(super) calls: Vec<Call<'a>>,
    /// The operations, in the order of their first attempts.
    pub(super) operations: Vec<Operation<'a>>,
}

type Attempt<'a> = (Call<'a>, Mutation);

pub(super) fn by_run<'a>(facts: &Facts<'a>, found: &mut Findings) -> Result<Vec<Recorded<'a>>, HistoryError> {
    let mut calls: BTreeMap<Name<'a>, Vec<Call<'a>>> = BTreeMap::new();
    // A call without run and shard belongs to another workload with the same operation names.
    let is_ours = |call: &&Call<'a>| is_of_service(call.f()) && (call.input("run").is_some() || call.shard().is_some());
    for call in facts.calls.iter().filter(is_ours) {
        calls.entry(facts.run_of(call)).or_default().push(*call);
    }
    let mut all = Vec::new();
    for (run, calls) in calls {
        let op_ids = by_op_id(&calls)?;
        let log = OpLog { facts, run: &run, op_ids: &op_ids, rings: OnceCell::new() };
        let mut operations: Vec<_> = op_ids.iter().flat_map(|attempts| log.operations(attempts, found)).collect();
        operations.sort_by_key(|operation| operation.from);
        all.push(Recorded { run, calls, operations });
    }
    Ok(all)
}

/// Groups attempts by op id. A call without an op id forms its own group, unless it repeats a run-level request.
fn by_op_id<'a>(calls: &[Call<'a>]) -> Result<Vec<Vec<Attempt<'a>>>, HistoryError> {
    let mut all: Vec<Vec<Attempt<'a>>> = Vec::new();
    let mut by_id = HashMap::new();
    let mut by_mutation = HashMap::<Mutation, (usize, bool)>::new();
    for call in calls {
        let op_id = call.op_id().or_else(|| call.invoke.ext.get("op-id").filter(|id| !id.is_nil()).map(name));
        let mutation = match mutation(call) {
            Ok(Some(mutation)) if op_id.is_some() || !call.failed() => mutation,
            Err(missing) if !call.failed() => return Err(missing),
            _ => continue,
        };
        let is_of_run = mutation.shard().is_none() && !mutation.can_be_forgotten() && !call.failed();
        let twin =
            is_of_run.then(|| by_mutation.get(&mutation)).flatten().filter(|&&(_, has_id)| !has_id || op_id.is_none());
        let place = twin.map_or(all.len(), |&(place, _)| place);
        let place = op_id.clone().map_or(place, |op_id| *by_id.entry(op_id).or_insert(place));
        if is_of_run {
            by_mutation.insert(mutation.clone(), (place, op_id.is_some()));
        }
        match all.get_mut(place) {
            Some(attempts) => attempts.push((*call, mutation)),
            None => all.push(vec![(*call, mutation)]),
        }
    }
    Ok(all)
}

struct OpLog<'l, 'a> {
    facts: &'l Facts<'a>,
    run: &'l str,
    op_ids: &'l [Vec<Attempt<'a>>],
    rings: OnceCell<OpLogSpans<'a>>,
}

impl<'a> OpLog<'_, 'a> {
    /// Merges the attempts of one op id into operations.
    fn operations(&self, attempts: &[Attempt<'a>], found: &mut Findings) -> Vec<Operation<'a>> {
        let mut ended: Vec<&Attempt<'a>> = attempts.iter().collect();
        ended.sort_by_key(|(call, _)| call.end());
        let mut operations: Vec<Operation<'a>> = Vec::new();
        for (call, mutation) in ended {
            let is_same_operation =
                |known: &&Operation<'_>| known.mutation == *mutation && (!call.ok() || agree(&known.call, call));
            let known = operations.iter().find(is_same_operation);
            if let Some(last) = operations.iter().rfind(|known| known.is_answered) {
                self.check_again(last, call, mutation, known.is_some(), found);
            }

            if call.failed() {
                continue;
            }
            check_echo(call, found);

            let (from, is_answered) = match known {
                None => {
                    let first = attempts.iter().find(|(other, same)| !other.failed() && same == mutation);
                    (first.map_or(call.at, |(first, _)| first.at), call.ok())
                }
                // The mutation may have taken effect again without any response showing it.
                Some(known) if (call.open() || call.f() == "checkpoint") && self.may_forget(known, call) => {
                    (call.at, false)
                }
                Some(_) => continue,
            };
            operations.push(Operation { mutation: mutation.clone(), from, call: *call, is_answered });
        }
        operations
    }

    /// Compares a retry with the earlier response to its op id.
    fn check_again(
        &self,
        first: &Operation<'a>,
        call: &Call<'a>,
        mutation: &Mutation,
        agrees: bool,
        found: &mut Findings,
    ) {
        let is_same = first.mutation == *mutation;
        let wrong = match refusal(call) {
            None if !call.ok() => return,
            None if agrees => None,
            None if is_same => Some("got a different response".to_owned()),
            None => Some("was accepted for a different request".to_owned()),
            Some(reason) if reason == "op-id-conflict" && !has_same_fields(&first.call, call) => None,
            Some(reason) => (is_same && first.call.end() < call.at).then(|| format!("was rejected with {reason}")),
        };
        found.count += 1;
        *found.counts.entry(S5).or_default() += 1;
        let is_gone = first.mutation != Mutation::DeleteRun && self.facts.may_be_deleted(self.run, call.end());
        if let Some(wrong) = wrong.filter(|_| !is_gone && !self.may_forget(first, call)) {
            let message = format!("op id {} succeeded, and then {wrong}", call.op_id().unwrap_or_default());
            found.broken.push(Broken::new(S5, message, [&first.call, call]));
        }
    }

    /// Whether enough other op ids may have been answered before the retry to evict the operation from the op log.
    fn may_forget(&self, known: &Operation<'a>, call: &Call<'a>) -> bool {
        let OpLogSpans { spans, room } = self.rings.get_or_init(|| OpLogSpans::new(self.op_ids));
        let from = known.from.min(call.at);
        let to = call.end();
        let between = |shard: &Option<Name<'a>>| {
            let Some([starts, ends]) = spans.get(shard) else { return 0 };
            starts.partition_point(|&start| start < to) - ends.partition_point(|&end| end < from)
        };
        let is_full = |shard: &Option<Name<'a>>| between(shard) + shard.as_ref().map_or(0, |_| between(&None)) > *room;
        let is_lost_claim = call.open() && call.shard().is_none();
        known.mutation.can_be_forgotten()
            && if is_lost_claim { spans.keys().any(is_full) } else { is_full(&known.call.shard()) }
    }
}

/// The op ids that may have entered each shard's op log.
struct OpLogSpans<'a> {
    /// For each shard, the sorted positions at which op ids were first sent,
    /// and at which their last attempts ended.
    /// Unanswered claims, which may belong to any shard, are under `None`.
    spans: HashMap<Option<Name<'a>>, [Vec<usize>; 2]>,
    /// The number of responses that a shard's op log is certain to keep.
    room: usize,
}

impl<'a> OpLogSpans<'a> {
    fn new(op_ids: &[Vec<Attempt<'a>>]) -> Self {
        let mut spans: HashMap<_, [Vec<usize>; 2]> = HashMap::new();
        for attempts in op_ids {
            let mut own = BTreeMap::new();
            for (call, _) in attempts.iter().filter(|(call, mutation)| !call.failed() && mutation.can_be_forgotten()) {
                let (_, end) = own.entry(call.shard()).or_insert((call.at, 0));
                *end = call.end().max(*end);
            }
            for (shard, (start, end)) in own {
                let [starts, ends] = spans.entry(shard).or_default();
                starts.push(start);
                ends.push(end);
            }
        }
        spans.values_mut().flatten().for_each(|places| places.sort_unstable());
        // The largest possible response contains two range bounds and a cursor.
        let heaviest = 3 * op_ids.iter().flatten().filter_map(|(_, mutation)| longest(mutation)).max().unwrap_or(0);
        OpLogSpans { spans, room: (ANSWER_BYTES / heaviest.max(1)).min(ANSWERS) }
    }
}

/// The size of the longest bound or cursor in a request.
fn longest(mutation: &Mutation) -> Option<usize> {
    match mutation {
        Mutation::Register { shards, .. } => {
            shards.iter().map(|root| root.range.start.len().max(root.range.end.len())).max()
        }
        Mutation::Write(_, Write::Checkpoint(cursor)) => Some(cursor.key.len() + cursor.token.len()),
        Mutation::Write(_, write) => write.cuts().iter().map(|cut| cut.len()).max(),
        _ => None,
    }
}

/// Whether two responses are equal.
fn agree(one: &Call<'_>, other: &Call<'_>) -> bool {
    one.shard() == other.shard() && made(one).eq(made(other)) && Observed::of_answer(one) == Observed::of_answer(other)
}

/// Compares all recorded fields, including unknown ones. `:node` and `:wait-ms` are not part of a request.
fn has_same_fields(one: &Call<'_>, other: &Call<'_>) -> bool {
    let pairs = [one, other].into_iter().filter_map(|call| call.invoke.value.as_map()).flat_map(Map::iter);
    let mut keys = pairs.filter_map(|(key, _)| key.name());
    keys.all(|key| matches!(key, "node" | "wait-ms") || one.input(key) == other.input(key))
}

/// A response must refer to the same shards and worker as its request.
fn check_echo(call: &Call<'_>, found: &mut Findings) {
    let differs = |key: &&str| call.input(key).is_some_and(|sent| call.output(key) != Some(sent));
    if let Some(key) = ["shard", "worker", "shards"].into_iter().find(differs) {
        found.broken.push(Broken::new(S5, format!("the response to {} has a different :{key}", call.f()), [call]));
    }
}
