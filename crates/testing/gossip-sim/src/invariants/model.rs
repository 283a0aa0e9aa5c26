//! Runs each log entry through the history checker's model, and compares the core's response and records
//! with the model's. For a rejection, only the reason is compared.

use std::collections::{BTreeMap, BTreeSet};

use gossip_check::model::{self, Expected, Id, Logged, Moment, Quotas, Response, Service};
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::OP_LOG_PER_SHARD;
use gossip_core::coordination::{Answer, Command, Op, OpId, Query, Rejection, RunId, Stamp, State, TenantQuery, View};
use gossip_testkit::convert;

use super::records::{agree, broken, compare, compare_load, compare_quotas, compare_totals, moment};
use super::{Checked, Rule, Violation, ensure};

type Outcome = Result<Answer, Rejection>;

/// A lease: the names of its tenant, run and shard, and its fence.
pub type LeaseId = ([Id; 3], u64);

/// The expected state.
#[derive(Clone, Debug)]
pub struct Model {
    service: Service,
    now: Stamp,
    level: u32,
    /// Leases that were taken over after their deadline.
    taken_over: BTreeSet<LeaseId>,
    /// The evictable op ids, each with its run, its shard and its position among that shard's responses.
    answered: BTreeMap<OpId, (RunId, Id, usize)>,
    answers: BTreeMap<Id, usize>,
    asked_again: (u64, u64),
    succeeded: BTreeSet<&'static str>,
}

/// Whether the op log can evict this operation's response.
fn is_forgettable(op: &Op) -> bool {
    let stays =
        matches!(op, Op::Complete { .. } | Op::Skip { .. } | Op::SplitReplace { .. } | Op::SplitResidual { .. });
    !stays && (op.shard().is_some() || matches!(op, Op::Claim { .. }))
}

/// The cluster level from which every node can decode this command.
fn required_level(command: &Command) -> u32 {
    match command.op {
        Op::LowDiskTick { .. } => 4,
        _ if command.run.as_str() == "@locks" => 3,
        Op::SetRunRetention { .. } | Op::SetQuotas(_) | Op::Tick { .. } | Op::Lock { .. } => 3,
        Op::CreatePool { .. } | Op::AddItems { .. } | Op::RemoveItems { .. } => 3,
        Op::JoinPool { .. } | Op::LeavePool { .. } | Op::ReportItem { .. } => 3,
        Op::SetRunLimit { .. } | Op::Skip { .. } => 2,
        Op::CreateRun { .. } | Op::RegisterShards { .. } | Op::StartRun | Op::DeleteRun => 0,
        Op::CompleteRun | Op::FailRun { .. } | Op::CancelRun { .. } => 0,
        Op::Acquire { .. } | Op::Claim { .. } | Op::Renew { .. } | Op::Checkpoint { .. } | Op::Release { .. } => 0,
        Op::Complete { .. } | Op::Park { .. } | Op::Unpark { .. } => 0,
        Op::SplitReplace { .. } | Op::SplitResidual { .. } => 0,
    }
}

impl Model {
    /// An empty model with these quotas.
    pub fn new(quotas: Quotas) -> Self {
        Model {
            service: Service::new(quotas),
            now: Stamp::default(),
            level: 0,
            taken_over: BTreeSet::new(),
            answered: BTreeMap::new(),
            answers: BTreeMap::new(),
            asked_again: (0, 0),
            succeeded: BTreeSet::new(),
        }
    }

    /// Sets the cluster level (format version) for the following entries.
    pub fn set_level(&mut self, level: u32) {
        self.level = level;
        self.service.set_level(level);
    }

    /// Whether any lease was taken over after its deadline.
    pub fn has_takeovers(&self) -> bool {
        !self.taken_over.is_empty()
    }

    /// How many op ids were retried after eviction: by the count limit, and by the byte limit.
    pub fn asked_again(&self) -> (u64, u64) {
        self.asked_again
    }

    /// The names of the operations that have taken effect.
    pub fn succeeded(&self) -> &BTreeSet<&'static str> {
        &self.succeeded
    }

    /// The size of all runs.
    pub fn bytes(&self) -> u64 {
        self.service.bytes()
    }

    /// The leases that are live now.
    pub fn live_leases(&self) -> Vec<LeaseId> {
        let live = self.service.shards().filter(|(_, shard)| shard.live(self.moment()).is_some());
        live.map(|(names, shard)| (names.map(Id::clone), shard.fence)).collect()
    }

    /// Whether any of these leases has since expired without being released.
    pub fn any_ran_out(&self, leases: &[LeaseId]) -> bool {
        leases.iter().any(|held| {
            let ([tenant, run, name], fence) = held;
            let shard = self.service.run(tenant, run).and_then(|run| run.shards.get(name));
            let has_expired = |shard: &model::Shard| shard.lease.is_some() && shard.live(self.moment()).is_none();
            self.taken_over.contains(held) || shard.is_some_and(|shard| shard.fence == *fence && has_expired(shard))
        })
    }

    /// Whether this request for a lease would take effect as the next entry, at the lease clock `now`.
    pub fn would_grant(&self, request: &model::Request, now: u64) -> bool {
        let logged =
            Logged { index: 0, at: moment(now), request, claimed: None, rotates_claims: Some(self.level >= 1) };
        matches!(self.service.expected(&logged), Expected::New)
    }

    fn moment(&self) -> Moment {
        moment(self.now.0)
    }

    /// Checks and applies the next log entry. `effect` is the entry in which the mutation took effect.
    ///
    /// # Errors
    /// The response differs from the model's.
    pub fn applied(&mut self, index: u64, stamp: Stamp, command: &Command, answer: &Outcome, effect: u64) -> Checked {
        ensure(self.now <= stamp, Rule::LeaseClock, || {
            format!("the lease clock went from {:?} to {stamp:?}", self.now)
        })?;
        self.now = stamp;
        self.service.expire(self.moment());
        ensure(self.level >= required_level(command), Rule::State, || {
            format!("{command:?} is in the log at cluster level {}, where older nodes cannot decode it", self.level)
        })?;
        self.note(index, command, answer, effect);
        let request = convert::request(command);
        let at = self.moment();
        let rotates_claims = Some(self.level >= 1);
        let logged = Logged { index, at, request: &request, claimed: None, rotates_claims };
        let checked = match answer {
            Ok(success) => self.service.check(&logged, Response::Typed(&convert::answer(success), effect)),
            Err(why) => self.service.check(&logged, Response::Refusal(&convert::in_history(why.reason()))),
        };
        checked.map_err(|why| broken(why, (stamp, command, answer)))
    }

    /// Counts rare events for coverage.
    fn note(&mut self, index: u64, command: &Command, answer: &Outcome, effect: u64) {
        if let Some((run, shard, number)) = self.answered.get(&command.op_id) {
            let known = matches!(answer, Err(Rejection::OpIdConflict)) || (answer.is_ok() && effect != index);
            if !known && *run == command.run && self.service.run(command.tenant.as_str(), run.as_str()).is_some() {
                let newer = self.answers.get(shard).copied().unwrap_or(0) - number;
                let count = if newer >= OP_LOG_PER_SHARD { &mut self.asked_again.0 } else { &mut self.asked_again.1 };
                *count += 1;
            }
        }
        let Some(success) = answer.as_ref().ok().filter(|_| effect == index) else { return };
        self.succeeded.insert(command.op.name());
        let granted = if let Answer::Granted(grant) = success { Some(&grant.shard) } else { None };
        let Some(shard) = granted.or(command.op.shard()) else { return };
        let names = [command.tenant.as_str(), command.run.as_str(), shard.as_str()].map(Id::from);
        let run = self.service.run(&names[0], &names[1]);
        if let Some(before) = run.and_then(|run| run.shards.get(&names[2])).filter(|_| granted.is_some())
            && before.lease.is_some()
        {
            self.taken_over.insert((names.clone(), before.fence));
        }
        if is_forgettable(&command.op) {
            let [_, _, shard] = names;
            let number = self.answers.entry(shard.clone()).or_default();
            *number += 1;
            self.answered.insert(command.op_id, (command.run.clone(), shard, *number));
        }
    }

    /// Compares the records that `command`, which was just applied, may have changed.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare_touched(&self, command: &Command, answer: &Answer, state: &State) -> Checked {
        self.compare_touched_shards(command, answer, state)?;
        let run = self.service.run(command.tenant.as_str(), command.run.as_str());
        run.map_or(Ok(()), |run| compare_load(command.tenant.clone(), command.run.clone(), run, state))
    }

    fn compare_touched_shards(&self, command: &Command, answer: &Answer, state: &State) -> Checked {
        let touched = match answer {
            Answer::Run(_) | Answer::Replaced { .. } | Answer::Split { .. } | Answer::RunDeleted => None,
            Answer::Granted(grant) => Some(&grant.shard),
            _ => command.op.shard(),
        };
        let tenant = command.tenant.as_str();
        let run = command.run.as_str();
        let Some(name) = touched else {
            state.check_invariants().map_err(|violation| Violation::new(Rule::State, violation.to_string()))?;
            return self.service.run(tenant, run).map_or(Ok(()), |of| compare(tenant, run, of, state));
        };
        let query = Query::Shard { run: command.run.clone(), shard: name.clone() };
        let run = self.service.run(tenant, run);
        let shard = run.and_then(|run| run.shards.get(name.as_str()));
        match (state.read(&TenantQuery { tenant: command.tenant.clone(), query }), run) {
            (Ok(View::Shard(view)), Some(run)) => agree(run, &view),
            // Releasing an item that is being removed deletes it.
            (Err(Rejection::ShardNotFound), _) if shard.is_none() => Ok(()),
            (view, _) => Err(Violation::new(Rule::State, format!("{name} is {view:?}, but should be {shard:?}"))),
        }
    }

    /// Compares all records.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare_all(&self, state: &State) -> Checked {
        // The model's order varies between processes, and a replay must report the same difference.
        let mut runs: Vec<_> = self.service.runs().collect();
        runs.sort_unstable_by_key(|(names, _)| *names);
        runs.into_iter().try_for_each(|([tenant, run], of)| compare(tenant, run, of, state))?;
        compare_totals(&self.service, state)?;
        compare_quotas(&self.service, state)
    }
}

/// Checks the validation of a request before it enters the log.
///
/// # Errors
/// Validation accepted a malformed request, rejected a valid one, or returned the wrong reason.
pub fn check_validation(command: &Command, refused: Option<&Rejection>) -> Checked {
    let expected = convert::request(command).malformed();
    let right = refused.map_or(expected.is_empty(), |why| expected.contains(&&*convert::in_history(why.reason())));
    ensure(right, Rule::State, || {
        format!("validation of {command:?} returned {refused:?}, but the model expects {expected:?}")
    })
}
