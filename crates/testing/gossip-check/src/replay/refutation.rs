//! Finds the responses that no choice of unanswered calls can explain. Only those are violations.
//!
//! An unanswered call adds [possible states](super::possible) to the shards that it could have touched. The model
//! checks a response against each of them, and the states that do not fit are dropped. Without unanswered calls, each
//! shard has one.

mod doubts;
mod step;

use std::collections::HashMap;

use self::doubts::Doubts;
use self::step::{Step, Stop};
use super::events::Event;
use super::unanswered::{RunLog, Unanswered};
use crate::facts::is_run_end;
use crate::findings::Broken;
use crate::guarantees::Invariant::S3;
use crate::history::Call;
use crate::model::{Id, Mismatch, Mutation, Service};
use crate::progress::Progress;

#[derive(Default)]
pub(super) struct Refutation {
    /// The first wrong response of each run.
    pub(super) broken: Vec<Broken>,
    /// For each run whose later events were skipped, the position of the last one that was checked.
    pub(super) stopped: HashMap<Id, usize>,
}

/// `highest_floor` is the highest first fence that a shard can have before the first of these events' deletions.
pub(super) fn refute<'a>(
    events: &'a [Event<'a>],
    logs: &'a HashMap<Id, RunLog<'a>>,
    mut highest_floor: u64,
) -> Refutation {
    let mut found = Refutation::default();
    let mut service = Service::default();
    let mut runs: HashMap<Id, Doubts<'a>> = HashMap::new();
    let mut changes = LastChanges::default();
    let mut deletions = lost_deletions(logs);
    let mut progress = Progress::start("responses searched for violations", Some(events.len()));

    for (at, event) in events.iter().enumerate() {
        progress.update(at);
        let deletes = event.took_effect() && event.mutation() == Some(&Mutation::DeleteRun);
        if found.stopped.contains_key(&event.run) {
            if deletes {
                highest_floor = u64::MAX;
            }
            continue;
        }

        let may_have_lost_deletion = deletions.first().is_some_and(|open| open.after < event.index);
        let floor = if may_have_lost_deletion { u64::MAX } else { highest_floor };
        let doubts = runs.entry(event.run.clone()).or_insert_with(|| Doubts::new(logs.get(&event.run)));
        let mut step = Step { service: &mut service, doubts, event, highest_floor: floor, suspect: None };
        let outcome = step.check();
        let suspect = step.suspect;
        highest_floor = highest_floor.max(doubts.highest_deleted_fence);
        service.commit();

        match outcome {
            Ok(()) => {
                changes.note(event);
                if deletes && !doubts.may_be_recreated() {
                    deletions.retain(|open| open.request.run != event.run);
                }
            }
            Err(stop) => {
                if let Stop::Wrong(why) = stop {
                    found.broken.push(changes.violation(event, suspect, why));
                }
                if deletes {
                    highest_floor = u64::MAX;
                }
                found.stopped.insert(event.run.clone(), at);
            }
        }
    }
    found
}

/// The unanswered deletions, the earliest first. Each may have raised the first fence of all later shards.
fn lost_deletions<'a>(logs: &'a HashMap<Id, RunLog<'_>>) -> Vec<&'a Unanswered> {
    let unanswered = logs.values().flat_map(|log| &log.unanswered);
    let mut deletions: Vec<_> = unanswered.filter(|open| open.request.mutation == Mutation::DeleteRun).collect();
    deletions.sort_by_key(|open| open.after);
    deletions
}

/// The last call that changed each shard and each run.
#[derive(Default)]
struct LastChanges<'a>(HashMap<(Id, Option<Id>), &'a Call<'a>>);

impl<'a> LastChanges<'a> {
    fn note(&mut self, event: &Event<'a>) {
        if event.took_effect() {
            self.0.insert((event.run.clone(), event.shard().map(Id::from)), event.call);
        }
    }

    /// A wrong response, with the call whose effect it contradicts: the last change of its shard, or else of its run.
    fn violation(&self, event: &Event<'a>, suspect: Option<Id>, why: Mismatch) -> Broken {
        let shard = event.shard().map(Id::from).or(suspect);
        let of_run = self.0.get(&(event.run.clone(), None));
        let of_shard = self.0.get(&(event.run.clone(), shard));
        let run_end = of_run.filter(|call| why.id == S3 && is_run_end(call.f()));
        let earlier = run_end.or(of_shard).or(of_run);
        let what = format!("entry {}, {} in {}: {}", event.index, event.call.f(), event.run, why.what);
        let mut broken = Broken::new(why.id, what, [event.call]);
        // The offending op must stay the last. If the earlier call's response arrived after it, its invocation stands
        // for it.
        let ops = earlier.into_iter().flat_map(|call| call.completion.into_iter().chain([call.invoke]));
        let before = ops.map(|op| op.index).find(|index| *index < broken.violation.ops[0]);
        broken.violation.ops.splice(..0, before);
        broken
    }
}
