//! Compares the state machine's records, as reads return them, with the model's.

use std::fmt::Debug;

use gossip_check::guarantees::Invariant;
use gossip_check::model::{self, Kind, Mismatch, Moment, Service};
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::answer::{Amounts, PoolMember, PoolView, ShardView};
use gossip_core::coordination::limits::MAX_PAGE;
use gossip_core::coordination::{Query, RunId, State, TenantId, TenantQuery, View, WorkerId};
use gossip_testkit::convert;

use super::{Checked, Rule, Violation, ensure};

fn rule(id: Invariant) -> Rule {
    match id {
        Invariant::S1 => Rule::S1,
        Invariant::S2 => Rule::S2,
        Invariant::S3 => Rule::S3,
        Invariant::S4 => Rule::S4,
        Invariant::S5 => Rule::S5,
        Invariant::S7 => Rule::S7,
        _ => Rule::State,
    }
}

pub(super) fn broken(Mismatch { id, what }: Mismatch, about: impl Debug) -> Violation {
    Violation::new(rule(id), format!("{about:?}: {what}"))
}

/// A time that is known exactly.
pub(super) fn moment(now: u64) -> Moment {
    Moment { now, latest: now, assume_live: false }
}

fn equal<T: Debug + PartialEq>(actual: T, expected: T, what: impl FnOnce() -> String) -> Checked {
    ensure(actual == expected, Rule::State, || format!("{} are {actual:?}, but must be {expected:?}", what()))
}

/// Compares the number of runs and the cluster's quota. The runs that the model has are compared one by one.
pub(super) fn compare_totals(service: &Service, state: &State) -> Checked {
    let totals = state.totals();
    equal(totals.stored_bytes, service.stored_bytes(), || "the bytes with spare responses".into())?;
    let expected = (service.runs().count() as u64, service.bytes(), service.quotas().cluster_bytes());
    equal((totals.runs, totals.bytes, totals.byte_quota), expected, || "the cluster's runs, bytes and quota".into())
}

/// Compares the use and the quotas of each tenant that has runs or quotas of its own.
pub(super) fn compare_quotas(service: &Service, state: &State) -> Checked {
    let query = Query::Quotas { after: None, limit: MAX_PAGE };
    let tenant = TenantId::parse("tenant", "any").expect("a valid name");
    let Ok(View::Quotas(view)) = state.read(&TenantQuery { tenant, query }) else {
        return Err(Violation::new(Rule::State, "the quotas cannot be listed"));
    };
    let amounts = |bytes, shards, runs| Amounts { bytes, shards: Some(shards), runs: Some(runs) };
    view.tenants.iter().try_for_each(|(tenant, used, quota)| {
        let (name, quotas) = (tenant.as_str(), service.quotas());
        let runs = || service.runs().filter(|([of, _], _)| ***of == *name).map(|(_, run)| run);
        let shards = runs().map(|run| run.shards.len() as u64).sum();
        let expected = [
            amounts(Some(runs().map(model::Run::bytes).sum()), shards, runs().count() as u64),
            amounts(quotas.bytes(name), quotas.shards(name), quotas.runs(name)),
        ];
        equal([*used, *quota], expected, || format!("the use and the quotas of {name}"))
    })
}

/// Compares a run and all of its shards.
pub(super) fn compare(tenant: &str, name: &str, run: &model::Run, state: &State) -> Checked {
    let named = |what: &str| Violation::new(Rule::State, format!("run {name}: {what}"));
    let tenant = TenantId::parse("tenant", tenant).map_err(|e| named(&e.to_string()))?;
    let run_id = RunId::parse("run", name).map_err(|e| named(&e.to_string()))?;
    let query = |after| TenantQuery {
        tenant: tenant.clone(),
        query: Query::Shards { run: run_id.clone(), after, status: None, omit_metadata: false, limit: MAX_PAGE },
    };
    let mut after = None;
    let mut seen = 0;
    loop {
        let Ok(View::Shards { shards, more }) = state.read(&query(after)) else {
            return Err(named("its shards cannot be listed"));
        };
        for view in &shards {
            agree(run, view)?;
        }
        seen += shards.len();
        after = shards.last().map(|last| last.shard.clone());
        if !more {
            break;
        }
    }
    ensure(seen == run.shards.len(), Rule::S4, || {
        format!("{name} has {seen} shards, but must have {}", run.shards.len())
    })?;
    compare_load(tenant, run_id, run, state)
}

/// Compares the fields of a run that histories do not record.
pub(super) fn compare_load(tenant: TenantId, name: RunId, run: &model::Run, state: &State) -> Checked {
    // The history checker verifies that an existing run can be read.
    let Ok(View::Run(summary)) = state.read(&TenantQuery { tenant: tenant.clone(), query: Query::Run { run: name } })
    else {
        return Ok(());
    };
    let leased = run.leased(moment(state.clock().0));
    let skipped = run.shards.values().filter(|shard| shard.skipped).count() as u64;
    let expected = (run.limit, Some(leased), skipped);
    let actual = (summary.limit.map(u64::from), summary.leased, summary.counts.skipped);
    equal(actual, expected, || format!("the limit, live leases and skipped shards of {}", summary.run))?;
    let expected = (Some(run.bytes()), run.retention_ms, run.kind == Kind::Pool);
    let actual = (summary.bytes, summary.retention_ms, summary.pool);
    equal(actual, expected, || format!("the bytes, retention and kind of {}", summary.run))?;
    if summary.pool { compare_pool(&tenant, &summary.run, run, state) } else { Ok(()) }
}

/// Compares a pool's counts and members, and each holder's items that are being removed.
fn compare_pool(tenant: &TenantId, name: &RunId, run: &model::Run, state: &State) -> Checked {
    let read = |worker: Option<&str>| -> Result<PoolView, Violation> {
        let worker = worker.and_then(|worker| WorkerId::parse("worker", worker).ok());
        match state.read(&TenantQuery { tenant: tenant.clone(), query: Query::Pool { run: name.clone(), worker } }) {
            Ok(View::Pool(pool)) => Ok(pool),
            other => Err(Violation::new(Rule::State, format!("the pool {name} reads as {other:?}"))),
        }
    };
    let leases = || run.shards.iter().filter_map(|(name, shard)| Some((name, &*shard.lease.as_ref()?.worker)));
    let held_by = |worker: &str| leases().filter(|(_, by)| *by == worker).map(|(name, _)| name).collect::<Vec<_>>();
    let pool = read(None)?;
    let expected = ((run.shards.len() - run.removing.len()) as u64, run.unowned(moment(state.clock().0)));
    equal((pool.items, pool.unowned), expected, || format!("the items and unowned items of {name}"))?;
    let members = pool.members.iter();
    let actual = members.map(|PoolMember { worker, capacity, held }| (worker.as_str(), capacity.map(u64::from), *held));
    let expected = run.members.iter().map(|of| (&*of.worker, of.capacity, held_by(&of.worker).len() as u64));
    equal(actual.collect::<Vec<_>>(), expected.collect(), || format!("the members of {name}"))?;
    leases().try_for_each(|(_, worker)| {
        let mut actual: Vec<model::Id> =
            read(Some(worker))?.removing.iter().map(|shard| shard.as_str().into()).collect();
        actual.sort();
        let expected = held_by(worker).into_iter().filter(|shard| run.removing.contains(*shard)).cloned().collect();
        equal(actual, expected, || format!("the items of {worker} that are being removed from {name}"))
    })
}

/// Compares one shard of a run.
pub(super) fn agree(run: &model::Run, view: &ShardView) -> Checked {
    let name = view.shard.as_str();
    let Some(expected) = run.shards.get(name) else {
        return Err(Violation::new(Rule::State, format!("{view:?} was never created, or must have been deleted")));
    };
    let seen = convert::shard(view);
    if *expected == seen {
        let reason = run.reasons.get(name).map_or("", |reason| reason);
        return ensure(view.reason == reason, Rule::State, || format!("the reason of {view:?} must be {reason:?}"));
    }
    model::same(&model::record(name, expected), &model::record(name, &seen)).map_err(|why| broken(why, name))?;
    Err(Violation::new(Rule::State, format!("{name} should be {expected:?}, but is {seen:?}")))
}
