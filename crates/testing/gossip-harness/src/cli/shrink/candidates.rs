//! Selects the next smaller run to try.

use std::collections::BTreeMap;

use crate::run::spec::Spec;

/// How often a reduction is tried before it counts as impossible, because timing varies.
pub(super) const TRIES: u32 = 3;

/// One way to make a run smaller.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reduction {
    HalfTheTime,
    WithoutFaults(Vec<usize>),
    LessTime,
    HalfTheWorkers,
    OneWorkerLess,
}

impl Reduction {
    /// Every reduction of a run, the most promising first.
    fn all(spec: &Spec) -> Vec<Reduction> {
        let faults = kept_faults(spec);
        let mut reductions = vec![Reduction::HalfTheTime];
        let mut size = faults.len().div_ceil(2);
        while size > 0 {
            reductions.extend(faults.chunks(size).rev().map(|chunk| Reduction::WithoutFaults(chunk.to_vec())));
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
        reductions.extend([Reduction::LessTime, Reduction::HalfTheWorkers, Reduction::OneWorkerLess]);
        reductions
    }

    /// The smaller run, if it is valid.
    fn apply(&self, spec: &Spec) -> Option<Spec> {
        let mut smaller = spec.clone();
        match self {
            Reduction::HalfTheTime => smaller.time_limit /= 2,
            Reduction::LessTime => smaller.time_limit = spec.time_limit * 3 / 4,
            Reduction::HalfTheWorkers => smaller.concurrency /= 2,
            Reduction::OneWorkerLess => smaller.concurrency -= 1,
            Reduction::WithoutFaults(removed) => {
                smaller.faults = Some(kept_faults(spec).into_iter().filter(|fault| !removed.contains(fault)).collect());
            }
        }
        // A stored schedule pauses workers by number.
        if spec.replay.is_some() && smaller.concurrency != spec.concurrency {
            return None;
        }
        Spec { faults: None, ..smaller.clone() }.check().ok()?;
        let planned = smaller.schedule().faults();
        if let Some(faults) = &mut smaller.faults {
            faults.retain(|fault| *fault < planned);
        }
        Some(smaller)
    }
}

pub(super) fn kept_faults(spec: &Spec) -> Vec<usize> {
    spec.kept_faults(spec.schedule().faults())
}

/// How often the failure has disappeared with each reduction.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    misses: BTreeMap<Reduction, u32>,
}

impl Candidates {
    /// The reduction that has missed least often, with its run.
    /// Runs are slow, so each gets one try before any gets a second.
    pub(super) fn next(&self, spec: &Spec) -> Option<(Reduction, Spec)> {
        let misses = |reduction: &Reduction| self.misses.get(reduction).copied().unwrap_or(0);
        let mut reductions = Reduction::all(spec);
        reductions.retain(|reduction| misses(reduction) < TRIES);
        reductions.sort_by_key(misses);
        reductions.into_iter().find_map(|reduction| reduction.apply(spec).map(|smaller| (reduction, smaller)))
    }

    pub(super) fn record_miss(&mut self, reduction: Reduction) {
        *self.misses.entry(reduction).or_default() += 1;
    }
}
