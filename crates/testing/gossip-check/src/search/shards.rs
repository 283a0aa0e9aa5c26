//! Distributes a run's operations to its shards. A split is also added to each child shard.
//! Run termination, run reads and unanswered claims are added to every shard.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::across::Maxima;
use super::observed::{Observed, natural};
use super::operations::{Operation, Recorded};
use super::part::Partition;
use super::shard::{ShardModel, State, Step, Unknown};
use crate::facts::{Facts, is_fresh, is_run_end, made, records};
use crate::findings::{Broken, Findings};
use crate::guarantees::Invariant::S2;
use crate::history::{Name, OPEN_END, Value};
use crate::model::{Bytes, Cursor, Id, Moment, Mutation, Range, Shard, Status, read_range};
use crate::wgl::Entry;

type ShardPart<'a> = Partition<'a, ShardModel>;
type ByName<'a> = BTreeMap<Name<'a>, ShardPart<'a>>;

fn part_of<'p, 'a>(parts: &'p mut ByName<'a>, shard: Name<'a>) -> &'p mut ShardPart<'a> {
    let model = ShardModel { possible_holders: Some(BTreeSet::new()), ..ShardModel::default() };
    parts.entry(shard).or_insert_with_key(|shard| Partition::new(format!("shard {shard}"), model))
}

pub(super) fn parts<'a>(
    facts: &Facts<'a>,
    recorded: &Recorded<'a>,
    clock: &Maxima<'a>,
    found: &mut Findings,
) -> Vec<ShardPart<'a>> {
    let mut parts = ByName::new();
    for call in &recorded.calls {
        for (shard, record) in records(call) {
            // A stale read may reflect any moment before its response.
            let from = if is_fresh(call) { call.at } else { 0 };
            part_of(&mut parts, shard).add(from, Some(call), Step::Read, Some(Observed::of_record(record)));
            found.count += 1;
        }
    }

    // Iterate in reverse, so that the children's responses are known when their split is added.
    for operation in recorded.operations.iter().rev() {
        add_own(&mut parts, operation, clock, found);
        add_made(&mut parts, operation, facts);
    }

    parts.retain(|_, part| part.entries.iter().any(|entry| entry.answered.is_some()));
    add_missing_creations(&mut parts, recorded, facts);
    add_lost_grants(&mut parts, recorded, found);

    for end in recorded.operations.iter().filter(|operation| is_run_end(operation.call.f())) {
        let step = if end.mutation == Mutation::CompleteRun { Step::CompleteRun } else { Step::Cancel };
        for part in parts.values_mut() {
            part.add(end.from, Some(&end.call), step.clone(), end.is_answered.then(Observed::default));
        }
    }

    drop_unrecorded_tokens(&mut parts, recorded);
    parts.into_values().collect()
}

/// If the recorder omitted tokens from writes, tokens in responses cannot be checked.
fn drop_unrecorded_tokens(parts: &mut ByName<'_>, recorded: &Recorded<'_>) {
    let mut written = recorded.operations.iter().filter_map(|operation| match &operation.mutation {
        Mutation::Write(_, write) => write.cursor(),
        _ => None,
    });
    if written.all(|cursor| cursor.token.is_empty()) {
        let answers = parts.values_mut().flat_map(|part| &mut part.entries).filter_map(|entry| entry.output.as_mut());
        answers
            .filter_map(|observed| observed.cursor.as_mut()?.as_mut())
            .for_each(|cursor| cursor.token = Bytes::default());
    }
}

/// Adds an operation to the shard that it targeted or was granted.
fn add_own<'a>(parts: &mut ByName<'a>, operation: &Operation<'a>, clock: &Maxima<'a>, found: &mut Findings) {
    let Operation { mutation, from, call, is_answered } = operation;
    let step = match mutation {
        Mutation::Acquire { worker, .. } | Mutation::Claim { worker, .. } if *is_answered => {
            Step::Grant(worker.clone())
        }
        Mutation::Unpark { .. } => Step::Unpark,
        Mutation::Skip { .. } => Step::Skip,
        Mutation::Write(held, write) => Step::Write(held.clone(), write.clone()),
        _ => return,
    };
    let Some(shard) = call.shard() else { return };
    let answer = is_answered.then(|| {
        found.count += 1;
        let mut observed = Observed::of_answer(call);
        observed.clock = clock.before(*from).map_or(0, |(clock, _)| clock);
        observed.latest = call.completion.and_then(|op| natural(op.ext.get("log")?.get("clock")));
        if call.f() == "split-replace" {
            observed.cursor = made(call).next().and_then(|(first_child, _)| first_cursor(parts.get(&first_child)?));
        }
        observed
    });
    let part = part_of(parts, shard);
    part.model.answered_fences.extend(answer.as_ref().and_then(|observed| observed.fence));
    part.add(*from, Some(call), step, answer);
}

/// A shard's initial cursor, if a response returns it before any write moves it.
fn first_cursor(part: &ShardPart<'_>) -> Option<Option<Cursor>> {
    let moves =
        |entry: &&Entry<Step, Observed>| matches!(&entry.input, Step::Write(_, write) if write.cursor().is_some());
    let moved = part.entries.iter().filter(moves).map(|entry| entry.invoked).min().unwrap_or(u64::MAX);
    let before = part.entries.iter().filter(|entry| entry.answered.is_some_and(|at| at < moved));
    before
        .filter_map(|entry| Some((entry.answered, entry.output.as_ref()?.cursor.clone()?)))
        .min_by_key(|(at, _)| *at)
        .map(|(_, cursor)| cursor)
}

fn new_shard(range: Range, unknown: Unknown) -> Box<State> {
    Box::new(State { shard: Shard::new(range, 0, [].into()), unknown, clock: 0 })
}

/// Adds an operation to the shards that it creates.
fn add_made<'a>(parts: &mut ByName<'a>, Operation { from, call, is_answered, .. }: &Operation<'a>, facts: &Facts<'a>) {
    for (place, (shard, fields)) in made(call).enumerate() {
        // After a deletion, new shards start at a higher fence. The first child inherits its parent's cursor.
        let fence = facts.may_be_deleted("", call.end());
        let cursor = place == 0 && call.f() == "split-replace";
        let state = new_shard(read_range(fields), Unknown { fence, cursor, ..Unknown::default() });
        part_of(parts, shard).add(*from, Some(call), Step::Make(state), is_answered.then(Observed::default));
    }
}

/// Adds a create step for shards that lack one, if they may predate the history or be children of an unanswered split.
fn add_missing_creations<'a>(parts: &mut ByName<'a>, recorded: &Recorded<'a>, facts: &Facts<'a>) {
    let operations = || recorded.operations.iter();
    let is_registered = operations().any(|operation| operation.call.f() == "register");
    let lost_split =
        operations().find(|Operation { call, .. }| call.f().starts_with("split-") && made(call).next().is_none());
    let unseen = |fence| new_shard(read_range(&Value::Nil), Unknown { fence, cursor: true, start: true, end: true });
    for (shard, part) in parts {
        if facts.runs.of(shard) != recorded.run || part.entries.iter().any(|entry| matches!(entry.input, Step::Make(_)))
        {
            continue;
        }
        if !is_registered {
            part.model.possible_holders = None;
            let mut held = unseen(true);
            held.shard.grant(Moment { now: 0, latest: u64::MAX, assume_live: true }, &Id::default(), 0);
            held.shard.fence = 0;
            part.add(0, None, Step::Make(held), None);
            for status in Status::OF_SHARDS {
                let mut state = unseen(true);
                state.shard.status = status;
                part.add(0, None, Step::Make(state), None);
            }
        } else if let Some(split) = lost_split {
            part.add(split.from, None, Step::Make(unseen(facts.may_be_deleted("", OPEN_END))), None);
        }
    }
}

/// Adds unanswered grants without a holder, so that the search treats them as interchangeable.
/// A shard gets only as many as the gaps in its fences allow. Otherwise the search would try every subset.
fn add_lost_grants<'a>(parts: &mut ByName<'a>, recorded: &Recorded<'a>, found: &mut Findings) {
    let mut lost: HashMap<Option<&str>, Vec<(&Operation<'a>, &Id)>> = HashMap::new();
    for operation in recorded.operations.iter().filter(|operation| !operation.is_answered) {
        if let Mutation::Acquire { worker, .. } | Mutation::Claim { worker, .. } = &operation.mutation {
            lost.entry(operation.mutation.shard().map(|shard| &shard[..])).or_default().push((operation, worker));
        }
    }

    let claims = lost.remove(&None).unwrap_or_default();
    let mut claims_needed = 0;
    for (shard, part) in parts {
        let mut grants = lost.get(&Some(&shard[..])).cloned().unwrap_or_default();
        let unparks = part.entries.iter().filter(|entry| entry.input == Step::Unpark).count();
        claims_needed += unexplained_fences(part, true).saturating_sub(grants.len() + unparks).min(claims.len());

        grants.extend(&claims);
        grants.sort_by_key(|(grant, _)| grant.from);
        if let Some(possible_holders) = &mut part.model.possible_holders {
            possible_holders.extend(grants.iter().map(|&(_, worker)| worker.clone()));
        }
        // Add two more grants: one may have created the lowest observed fence, and one a fence that was never observed.
        for (grant, _) in grants.into_iter().take(unexplained_fences(part, false).saturating_add(2)) {
            part.add(grant.from, Some(&grant.call), Step::Grant(Id::default()), None);
        }
    }

    if claims_needed > claims.len() {
        let message = format!(
            "run {}: the observed fences imply {claims_needed} unanswered claims, but the history has {}",
            recorded.run,
            claims.len()
        );
        let last = recorded.calls.iter().rfind(|call| call.ok());
        found.broken.push(Broken::new(S2, message, claims.iter().map(|(claim, _)| &claim.call).chain(last)));
    }
}

/// Counts a shard's fences that no answered call created.
/// With `surely`, counts only fences that imply a grant or unpark; otherwise returns an upper bound.
fn unexplained_fences(part: &ShardPart<'_>, surely: bool) -> usize {
    let fence = |entry: &Entry<Step, Observed>| match (&entry.input, &entry.output) {
        (_, None) if surely => None,
        (Step::Make(made), _) => (!made.unknown.fence).then_some(0),
        (Step::Write(held, _), _) => Some(held.fence),
        (Step::Read, Some(observed)) if surely && observed.status != Some(Some(Status::Active)) => None,
        (_, observed) => observed.as_ref()?.fence,
    };
    let fences = || part.entries.iter().filter_map(fence);
    let Some((lowest, highest)) = fences().min().zip(fences().max()) else { return 0 };
    usize::try_from(highest - lowest)
        .unwrap_or(usize::MAX)
        .saturating_sub(part.model.answered_fences.range(lowest + 1..).count())
}
