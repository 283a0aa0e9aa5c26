//! The state machine and the model, fed with the same log.

use std::collections::BTreeMap;
use std::fmt::Write;

use gossip_check::model;
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::{Answer, Command, Op, Query, Rejection, Stamp, State, TenantId, TenantQuery, View};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;

use super::details::{self, Change, Records, equal};
use super::{Plan, Report};
use crate::invariants::model::{Model, check_validation};
use crate::invariants::{Checked, Rule, Violation, ensure};

pub(super) type Outcome = Result<Answer, Rejection>;

const QUOTAS: Quotas = Quotas { shards_per_tenant: 12, runs_per_tenant: 3 };
const QUOTA_NAMES: [&str; 7] = [
    "quota.bytes_per_tenant",
    "quota.cluster_bytes",
    "quota.ceiling",
    "quota.tenant_ceiling",
    "quota.disk",
    "quota.shards_per_tenant",
    "quota.runs_per_tenant",
];

pub(super) struct Pair<'a> {
    pub(super) state: State,
    pub(super) model: Model,
    /// The last entry.
    pub(super) index: u64,
    /// A copy that is never restored from a snapshot. Only a thorough run has one.
    original: Option<State>,
    /// Whether [`details`] applies. It knows neither pools, locks, retention nor changes of quotas.
    has_details: bool,
    /// The successful responses, by log index.
    answers: BTreeMap<u64, Answer>,
    planted: Planted,
    report: &'a mut Report,
}

impl<'a> Pair<'a> {
    pub(super) fn new(plan: &Plan, has_only_plain_runs: bool, report: &'a mut Report) -> Self {
        let is_thorough = plan.is_thorough || plan.seed.is_multiple_of(32);
        let quotas = model::Quotas { runs: QUOTAS.runs_per_tenant as usize, shards: QUOTAS.shards_per_tenant };
        Pair {
            state: State::new(QUOTAS, plan.planted),
            model: Model::new(quotas),
            index: 0,
            original: is_thorough.then(|| State::new(QUOTAS, plan.planted)),
            has_details: is_thorough && has_only_plain_runs,
            answers: BTreeMap::new(),
            planted: plan.planted,
            report,
        }
    }

    fn trace(&mut self, line: std::fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.report.trace {
            let _ = writeln!(trace, "{line}");
        }
    }

    pub(super) fn set_level(&mut self, level: Level) {
        self.trace(format_args!("cluster level {level}"));
        self.state.set_level(level);
        self.original.iter_mut().for_each(|state| state.set_level(level));
        self.model.set_level(level.0);
    }

    /// Checks only the validation of a command, as it happens before the log.
    pub(super) fn validate(&self, command: &Command) -> Checked {
        check_validation(command, command.check_with(self.planted).err().as_ref())
    }

    /// Applies the next entry, and checks the result.
    pub(super) fn apply(&mut self, now: Stamp, command: &Command) -> Result<Outcome, Violation> {
        self.index += 1;
        let index = self.index;
        let before = if self.has_details { Records::read(&self.state, &command.tenant, &command.run)? } else { None };
        let outcome = self.state.apply(index, now, command);
        self.trace(format_args!("{index} at {} ms: {command:?} -> {outcome:?}", now.0));
        self.model.applied(index, now, command, &outcome, self.state.effect(index))?;
        if let Some(original) = &mut self.original {
            equal("the response after a restore", &outcome, &original.apply(index, now, command))
                .and_then(|()| self.compare_all())
                .and_then(|()| self.check_details(before, now, command, &outcome))
                .map_err(|found| Violation::new(found.rule, format!("after {command:?}: {}", found.what)))?;
        }
        let name = match &outcome {
            Ok(_) => "OK",
            Err(why @ Rejection::LimitExceeded { field, .. }) => {
                QUOTA_NAMES.into_iter().find(|name| name == field).unwrap_or(why.reason())
            }
            Err(Rejection::RunAtCeiling { .. }) => "allowance",
            Err(why) => why.reason(),
        };
        *self.report.outcomes.entry((command.op.name(), name)).or_default() += 1;
        Ok(outcome)
    }

    pub(super) fn compare_all(&self) -> Checked {
        self.model.compare_all(&self.state)?;
        self.state.check_invariants().map_err(|violation| Violation::new(Rule::State, violation.to_string()))
    }

    fn check_details(
        &mut self,
        mut before: Option<Records>,
        now: Stamp,
        command: &Command,
        outcome: &Outcome,
    ) -> Checked {
        if !self.has_details {
            return Ok(());
        }

        let (Command { tenant, run, op, .. }, index) = (command, self.index);
        let after = Records::read(&self.state, tenant, run)?;
        let effect = self.state.effect(index);
        if effect != index {
            // Leases expire as the clock advances, so their count may change.
            let leased = after.as_ref().and_then(|run| run.summary.leased);
            before.iter_mut().for_each(|run| run.summary.leased = leased);
            equal("the run after a rejection or a retry", &after, &before)?;
        }

        match outcome {
            Err(_) if command.check().is_err() => Ok(()),
            Err(refusal @ Rejection::LimitExceeded { .. }) => {
                equal("the rejection", refusal, &details::over_quota(&QUOTAS, &runs_of(&self.state, tenant)?, op))
            }
            Err(refusal) => before.iter().try_for_each(|run| details::check_refusal(run, op, now, refusal)),
            Ok(answer) if *op == Op::DeleteRun => {
                equal("the response", answer, &Answer::RunDeleted)?;
                ensure(effect != index || after.is_none(), Rule::State, || "the deleted run still exists".into())
            }
            Ok(answer) if effect != index => equal("the response to a retry", Some(answer), self.answers.get(&effect)),
            Ok(answer) => {
                let after = after.ok_or_else(|| Violation::new(Rule::State, "the run does not exist"))?;
                let change = Change { op, before: before.as_ref().unwrap_or(&after), after: &after };
                self.answers.insert(index, answer.clone());
                change.check_answer_and_summary(index, answer)?;
                change.check_shards((self.state.level() >= Level(1)).then_some(now))
            }
        }
    }

    /// Replaces the state with its own snapshot.
    pub(super) fn restore(&mut self) -> Checked {
        self.trace(format_args!("restore from a snapshot"));
        let bytes = self.state.snapshot();
        let mut restored = State::new(Quotas::default(), self.planted);
        restored.set_level(self.state.level());
        restored.restore(&bytes).map_err(|error| Violation::new(Rule::State, error.to_string()))?;
        if let Some(original) = &self.original {
            let is_same = restored.snapshot() == bytes && original.snapshot() == bytes;
            ensure(is_same, Rule::State, || "a restore changed the snapshot".into())?;
            for tenant in original.tenants() {
                equal("the restored runs", runs_of(&restored, tenant)?, runs_of(original, tenant)?)?;
            }
        }
        self.state = restored;
        self.compare_all()
    }
}

fn runs_of(state: &State, tenant: &TenantId) -> Result<Vec<Records>, Violation> {
    match state.read(&TenantQuery { tenant: tenant.clone(), query: Query::Runs { after: None, limit: 100 } }) {
        Ok(View::Runs { runs, .. }) => {
            runs.iter().filter_map(|run| Records::read(state, tenant, &run.run).transpose()).collect()
        }
        other => Err(Violation::new(Rule::State, format!("the runs of {tenant} read as {other:?}"))),
    }
}
