//! The state's invariants. They are checked by the simulator, and whenever a snapshot is restored.

use std::collections::BTreeSet;
use std::fmt;

use super::answer::{ShardCounts, ShardStatus};
use super::ids::{Fence, RunId, ShardId, TenantId};
use super::limits::{MAX_ITEMS, MAX_ROOTS, OP_LOG_PER_SHARD};
use super::range::{Key, Range};
use super::run::Run;
use super::shard::Shard;
use super::size::ShardSizes;
use super::state::{State, Tenant};
use super::sums::{Footprint, Sums};
use crate::mutants::Planted;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule} of {tenant}{}{}: {what}", below(run.as_ref()), below(shard.as_ref()))]
pub struct Violation {
    /// The kind of invariant.
    pub rule: Rule,
    /// The tenant.
    pub tenant: TenantId,
    /// The run, if the violation concerns one.
    pub run: Option<RunId>,
    /// The shard, if the violation concerns one.
    pub shard: Option<ShardId>,
    /// A description of the violation.
    pub what: String,
}

/// The kinds of invariants that can be checked on a single state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// Invariant S1: only an Active shard has a lease, and the lease's deadline is not before its grant time.
    Lease,
    /// Invariant S2: a leased shard has a nonzero fence.
    Fence,
    /// Invariant S3: an ended run has no unfinished shard.
    Ending,
    /// Invariant S4: the leaf shards cover the root shards exactly.
    Coverage,
    /// Invariant S7: a cursor lies in its shard's range.
    Cursor,
    /// Counts, names, references and indexes agree with the records.
    Bookkeeping,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rule::Lease => "lease (S1)",
            Rule::Fence => "fence (S2)",
            Rule::Ending => "ending (S3)",
            Rule::Coverage => "coverage (S4)",
            Rule::Cursor => "cursor (S7)",
            Rule::Bookkeeping => "bookkeeping",
        })
    }
}

fn below(name: Option<&impl fmt::Display>) -> String {
    name.map(|name| format!("/{name}")).unwrap_or_default()
}

/// A violation without its tenant and run.
struct RunViolation {
    rule: Rule,
    shard: Option<ShardId>,
    what: String,
}

type Checked = Result<(), RunViolation>;

fn ensure(holds: bool, rule: Rule, shard: Option<&Shard>, what: impl FnOnce() -> String) -> Checked {
    if holds {
        return Ok(());
    }
    Err(RunViolation { rule, shard: shard.map(|shard| shard.name.clone()), what: what() })
}

impl State {
    /// Checks every rule on the whole state: O(n log n) in shards and op log.
    ///
    /// # Errors
    /// The first violation.
    pub fn check_invariants(&self) -> Result<(), Violation> {
        self.check_idle()?;
        for (tenant_name, tenant) in &self.data.tenants {
            // Computed once per tenant, because a tenant may have thousands of runs.
            let shards = tenant.runs.values().map(|run| run.shards.count()).sum();
            for (run_name, run) in &tenant.runs {
                check_run((tenant.shards, shards), run, self.planted).map_err(
                    |RunViolation { rule, shard, what }| Violation {
                        rule,
                        tenant: tenant_name.clone(),
                        run: Some(run_name.clone()),
                        shard,
                        what,
                    },
                )?;
            }
            self.check_sums(tenant_name, tenant)?;
        }
        Ok(())
    }

    /// A tenant's sums are those of its runs, and count only the leases that are live now.
    fn check_sums(&self, name: &TenantId, tenant: &Tenant) -> Result<(), Violation> {
        let first_live = (self.data.clock.after(1), 0);
        let mut actual = Sums::default();
        for run in tenant.runs.values() {
            let live_leases = run.claims.leases_from(first_live).count() as u64;
            actual.replace(&Sums::default(), &Sums { live_leases, ..Footprint::of(run).sums });
        }

        if actual == tenant.sums {
            return Ok(());
        }
        let what = format!("the tenant has {actual:?}, but counts {:?}", tenant.sums);
        Err(Violation { rule: Rule::Bookkeeping, tenant: name.clone(), run: None, shard: None, what })
    }

    /// The queue of idle tenants holds exactly the tenants without runs, each once.
    fn check_idle(&self) -> Result<(), Violation> {
        let line: BTreeSet<&TenantId> = self.data.idle.iter().collect();
        let idle = self.data.tenants.iter().filter(|(_, tenant)| tenant.runs.is_empty()).map(|(name, _)| name);
        let wrong = line.symmetric_difference(&idle.collect()).next().copied();
        let twice = (line.len() < self.data.idle.len()).then(|| self.data.idle.front()).flatten();
        let Some(tenant) = wrong.or(twice) else { return Ok(()) };
        let what = "the idle queue does not match the tenants without runs".to_owned();
        Err(Violation { rule: Rule::Bookkeeping, tenant: tenant.clone(), run: None, shard: None, what })
    }
}

/// `recorded` is the tenant's stored number of shards, and `actual` the real one.
fn check_run((recorded, actual): (u64, u64), run: &Run, planted: Planted) -> Checked {
    ensure(recorded == actual, Rule::Bookkeeping, None, || {
        format!("the tenant has {actual} shards, but its count is {recorded}")
    })?;
    check_references(run)?;
    check_deletions(run)?;
    for shard in run.shards.iter() {
        check_shard(run, &shard, planted)?;
    }
    check_counts(run)?;
    check_claims(run)?;
    check_coverage(run)
}

/// Checks slot references. The other checks rely on them, so this runs first.
fn check_references(run: &Run) -> Checked {
    let slots = run.shards.len() as u64;
    let shards: Vec<&Shard> = run.shards.records.iter().collect();
    let (roots, children) = shards.split_at_checked(run.roots.len()).unwrap_or((&shards, &[]));

    for (slot, shard) in (0..).zip(roots) {
        let is_in_own_slot = shard.parent.is_none() && shard.root == slot;
        ensure(is_in_own_slot, Rule::Bookkeeping, Some(shard), || {
            "the shard is stored in the slot of a different root shard".into()
        })?;
    }

    for (number, shard) in (0..).zip(children) {
        let known = shard.parent.is_some_and(|parent| u64::from(parent) < slots);
        let named = roots.get(shard.root as usize).is_some_and(|root| root.name.child(number) == shard.name);
        ensure(known && named, Rule::Bookkeeping, Some(shard), || {
            "the shard's name or parent does not match its slot".into()
        })?;
    }

    let child_count = run.children;
    ensure(child_count == children.len() as u64 && roots.len() == run.roots.len(), Rule::Bookkeeping, None, || {
        format!("the run counts {} roots and {child_count} children, but has {slots} shards", run.roots.len())
    })?;

    let end = run.log.slots().max().map_or(0, |last| last + 1);
    ensure(end <= slots, Rule::Bookkeeping, None, || {
        format!("the op log refers to {end} shards, but the run has {slots}")
    })?;
    for (slot, shard) in (0..).zip(&shards) {
        let actual = run.log.remembered_by(slot);
        ensure(shard.remembered == actual, Rule::Bookkeeping, Some(shard), || {
            format!("the shard counts {:?}, but the op log has {actual:?}", shard.remembered)
        })?;
    }

    let named = (0..).zip(&shards).all(|(slot, shard)| shard.is_vacant() || run.shards.find(&shard.name) == Some(slot));
    ensure(named, Rule::Bookkeeping, None, || "the name index does not match the shards".into())?;

    let roots = run.roots.len();
    let most = if run.pool.is_some() { MAX_ITEMS } else { MAX_ROOTS };
    ensure(roots <= most, Rule::Bookkeeping, None, || format!("too many root shards: {roots}"))
}

/// Only ended runs, and the existing shards of pools and locks, are scheduled for deletion.
fn check_deletions(run: &Run) -> Checked {
    ensure(run.deletion.is_none() || run.status.is_terminal(), Rule::Ending, None, || {
        format!("the run is scheduled for deletion, but is {}", run.status.name())
    })?;
    let exists = |slot: &u32| (*slot as usize) < run.shards.len() && !run.shards.records[*slot as usize].is_vacant();
    let is_valid = match &run.pool {
        Some(pool) => run.children == 0 && pool.deletions.keys().all(exists),
        None => run.shards.count() == run.shards.len() as u64,
    };
    ensure(is_valid, Rule::Bookkeeping, None, || "a shard is deleted that cannot be".into())
}

fn check_shard(run: &Run, shard: &Shard, planted: Planted) -> Checked {
    let this = Some(shard);
    if let Some(lease) = &shard.lease {
        ensure(shard.status == ShardStatus::Active, Rule::Lease, this, || {
            format!("the shard has a lease, but is {}", shard.status.name())
        })?;
        ensure(lease.granted <= lease.deadline, Rule::Lease, this, || "the lease ends before it begins".into())?;
        ensure(shard.fence > Fence(0), Rule::Fence, this, || "the shard has a lease, but its fence is 0".into())?;
    }
    ensure(!shard.skipped || shard.status == ShardStatus::Done, Rule::Ending, this, || {
        format!("the shard is marked as skipped, but is {}", shard.status.name())
    })?;
    let unfinished = !shard.status.is_terminal();
    ensure(!(unfinished && run.status.is_terminal()), Rule::Ending, this, || {
        format!("the shard is {}, but its run is {}", shard.status.name(), run.status.name())
    })?;
    ensure(shard.range.is_proper(), Rule::Coverage, this, || format!("the shard's range is empty: {}", shard.range))?;
    if let Some(cursor) = &shard.cursor {
        let inside = shard.range.contains(&cursor.key, planted);
        ensure(inside, Rule::Cursor, this, || format!("the shard's cursor is outside of {}", shard.range))?;
    }
    let kept = (shard.remembered.responses + shard.remembered.dropped_grants) as usize;
    ensure(kept <= OP_LOG_PER_SHARD, Rule::Bookkeeping, this, || format!("too many stored responses: {kept}"))
}

fn check_counts(run: &Run) -> Checked {
    let mut counts = ShardCounts::default();
    let mut highest = Fence::default();
    for shard in run.shards.iter() {
        *counts.of(shard.status) += u64::from(!shard.is_vacant());
        counts.skipped += u64::from(shard.skipped);
        highest = highest.max(shard.fence);
    }
    let sizes = ShardSizes::of_all(run.shards.records.iter());
    ensure(sizes == run.shards.sizes, Rule::Bookkeeping, None, || {
        format!("the shards' sizes are {sizes:?}, but the index has {:?}", run.shards.sizes)
    })?;
    let found = (counts, highest);
    let indexed = (run.shards.counts(), run.shards.highest_fence());
    ensure(found == indexed, Rule::Bookkeeping, None, || {
        format!("the shard counts and highest fence are {found:?}, but the index has {indexed:?}")
    })
}

fn check_claims(run: &Run) -> Checked {
    let mut indexed = 0;
    for (slot, free) in run.claims.iter() {
        let shard = &*run.shard(slot);
        indexed += 1;
        // A shard in the free set may have an expired lease. A shard in the leased set must have a lease.
        let right = shard.status == ShardStatus::Active && (free || shard.lease.is_some());
        ensure(right, Rule::Bookkeeping, Some(shard), || "the claim index does not match the shard".into())?;
    }
    let active = run.shards.counts().active;
    ensure(indexed == active, Rule::Bookkeeping, None, || {
        format!("{active} shards are Active, but the claim index has {indexed}")
    })
}

/// The leaves, which are all shards that are not Split, cover each key of the roots exactly once.
fn check_coverage(run: &Run) -> Checked {
    let leaves = run.shards.records.iter().filter(|shard| shard.status != ShardStatus::Split && !shard.is_vacant());
    let leaves = union(leaves.map(|shard| &*shard.range))?;
    let roots = run.roots.iter().zip(run.shards.records.iter()).filter(|(_, shard)| !shard.is_vacant());
    let roots = union(roots.map(|(root, _)| &*root.range))?;
    ensure(leaves == roots, Rule::Coverage, None, || {
        "the leaf shards do not cover the same keys as the root shards".into()
    })
}

/// Merges adjacent ranges, and rejects overlapping ones.
fn union<'a>(ranges: impl Iterator<Item = &'a Range>) -> Result<Vec<(&'a Key, &'a Key)>, RunViolation> {
    let mut sorted: Vec<(&Key, &Key)> = ranges.map(|range| (&range.start, &range.end)).collect();
    sorted.sort_unstable();
    let mut joined: Vec<(&Key, &Key)> = Vec::new();
    for equal in sorted.chunk_by(|a, b| a == b) {
        let ((start, end), times) = (equal[0], equal.len());
        let touches = match joined.last() {
            Some((_, last)) => {
                ensure(!last.is_empty() && *last <= start, Rule::Coverage, None, || {
                    format!("two shards own the key {start:02x?}")
                })?;
                *last == start
            }
            None => false,
        };
        ensure(times == 1, Rule::Coverage, None, || format!("{times} shards own the key {start:02x?}"))?;
        match joined.last_mut() {
            Some((_, last)) if touches => *last = end,
            _ => joined.push((start, end)),
        }
    }
    Ok(joined)
}
