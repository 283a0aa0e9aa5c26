//! Operations on runs: register, start, limit, complete, fail and cancel. Create and delete are in `tenants`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::answer::{RunStatus, ShardCounts};
use super::command::{Op, ShardSpec};
use super::error::Rejection;
use super::limits::MAX_ROOTS;
use super::quota::Quota;
use super::range::Range;
use super::rules;
use super::run::{Context, Run};
use super::shard::Root;
use super::size;
use crate::mutants::Planted;

impl Run {
    /// Checks that the run's status allows an operation on the run.
    pub(super) fn admit_run_op(&self, cx: &Context, op: &Op) -> Result<(), Rejection> {
        let status = self.status;
        match op {
            Op::CreateRun { .. } | Op::CreatePool { .. } => Err(Rejection::RunExists),
            Op::SetRunRetention { .. } => Ok(()),
            _ if status.is_terminal() => Err(Rejection::RunEnded { status }),
            Op::RegisterShards { .. } | Op::StartRun if status != RunStatus::Open => {
                Err(Rejection::RunNotOpen { status })
            }
            Op::CompleteRun if status == RunStatus::Open => Err(Rejection::RunNotStarted),
            Op::CompleteRun => self.admit_completion(cx.planted),
            _ => Ok(()),
        }
    }

    fn admit_completion(&self, planted: Planted) -> Result<(), Rejection> {
        let ShardCounts { active, parked, .. } = self.shards.counts();
        if rules::is_finished(active + parked, planted) {
            return Ok(());
        }
        Err(Rejection::RunUnfinished { active, parked })
    }

    /// Ends the run and fences the holders of all unfinished shards.
    pub(super) fn end(&mut self, cx: &Context, status: RunStatus, reason: &str) {
        self.status = status;
        self.reason = reason.into();
        self.pool.iter_mut().for_each(|pool| pool.end());
        if !rules::end_fences(cx.planted) {
            return;
        }
        (cx.discard)(Box::new(std::mem::take(&mut self.claims)));
        self.shards.cancel();
    }

    pub(super) fn register(&mut self, cx: &Context, specs: &[ShardSpec], start: bool) -> Result<(), Rejection> {
        // Shards cannot be leased or split while the run is Open, so all existing shards are free roots.
        Quota { field: "shards", max: MAX_ROOTS as u64, used: self.roots.len() as u64 }.admit(specs.len() as u64)?;
        cx.room.shards.admit(specs.len() as u64)?;
        self.check_names(specs)?;
        let ranges = self.check_overlaps(specs)?;
        cx.room.admit_bytes(
            specs
                .iter()
                .map(|spec| size::of_new_shard(&spec.range) + rules::metadata_bytes(&spec.metadata, cx.planted))
                .sum(),
        )?;
        for (spec, range) in specs.iter().zip(ranges) {
            self.add_root(spec.shard.clone(), Root { range, metadata: spec.metadata.clone() }, cx.floor);
        }
        if start {
            self.status = RunStatus::Active;
        }
        Ok(())
    }

    fn check_names(&self, specs: &[ShardSpec]) -> Result<(), Rejection> {
        let mut seen = BTreeSet::new();
        match specs.iter().find(|spec| self.shards.find(&spec.shard).is_some() || !seen.insert(&spec.shard)) {
            Some(twice) => Err(Rejection::ShardExists { shard: twice.shard.to_string() }),
            None => Ok(()),
        }
    }

    /// Checks that no two roots overlap. Existing roots are disjoint, so only a new root's neighbours can overlap it.
    fn check_overlaps(&self, specs: &[ShardSpec]) -> Result<Vec<Arc<Range>>, Rejection> {
        let mut new: BTreeMap<Arc<Range>, &ShardSpec> = BTreeMap::new();
        let mut ranges = Vec::with_capacity(specs.len());
        for spec in specs {
            let range = Arc::new(spec.range.clone());
            let old =
                self.claims.neighbours(&range).into_iter().flatten().map(|slot| &self.shards.records[slot as usize]);
            let old = old.map(|shard| (&shard.range, &shard.name));
            let before = new.range::<Range, _>(..&*range).next_back();
            let after = new.range::<Range, _>(&*range..).next();
            let new_ones = before.into_iter().chain(after).map(|(range, spec)| (range, &spec.shard));
            if let Some((_, other)) = old.chain(new_ones).find(|(other, _)| other.overlaps(&range)) {
                return Err(Rejection::ShardOverlap { shard: spec.shard.to_string(), other: other.to_string() });
            }
            new.insert(range.clone(), spec);
            ranges.push(range);
        }
        Ok(ranges)
    }
}
