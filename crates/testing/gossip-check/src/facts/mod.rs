//! What several judges need to know of a history: which calls touched a shard, which run it is in, which leases were granted. Derived
//! once, from client calls alone; only the rates of clocks and the end of the faults are the nemesis's to tell.

mod kinds;
mod names;
mod runs;

pub(crate) mod healing;
pub(crate) mod leases;

use std::collections::{BTreeMap, HashMap};

use crate::findings::Violation;
use crate::history::{self, Call, HistoryError, Name, OPEN_END, Op, Process, Value, name};
use healing::Healing;
pub(crate) use kinds::*;
use leases::Lease;
pub(crate) use runs::{Runs, made, records};

/// Everything that the judges look at.
#[derive(Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) ops: &'a [Op],
    /// In order of invocation.
    pub(crate) calls: Vec<Call<'a>>,
    /// Calls of each shard, as places in `calls`, in order of invocation.
    pub(crate) by_shard: BTreeMap<Name<'a>, Vec<usize>>,
    pub(crate) leases: BTreeMap<Name<'a>, Vec<Lease<'a>>>,
    /// Why the calls about some runs are not among `calls`: one sentence for each.
    pub(crate) left_out: Vec<String>,
    /// The run that each shard belongs to.
    pub(crate) runs: Runs<'a>,
    /// Where the first deletion of each run was invoked, of those that may have happened.
    deleted_from: HashMap<Name<'a>, usize>,
    /// How the end of all faults went.
    pub(crate) healing: Healing<'a>,
    /// Whether monotonic clocks kept within the drift margin.
    pub(crate) rates_are_sane: bool,
}

impl<'a> Facts<'a> {
    /// `rates_are_sane`: as the caller knows it; otherwise as the history's skews show it.
    pub(crate) fn new(ops: &'a [Op], rates_are_sane: Option<bool>) -> Result<Self, HistoryError> {
        let mut calls = history::calls(ops)?;
        calls.retain(|call| is_judged(call.f()));
        let runs = Runs::new(&calls);
        let left_out = names::leave_out_unclear(&mut calls, &runs);
        let mut by_shard: BTreeMap<Name<'a>, Vec<usize>> = BTreeMap::new();
        for (i, call) in calls.iter().enumerate() {
            if let Some(shard) = call.shard() {
                by_shard.entry(shard).or_default().push(i);
            }
        }
        let leases = by_shard.iter().map(|(shard, places)| (shard.clone(), leases::granted(&calls, places))).collect();
        Ok(Self {
            ops,
            by_shard,
            leases,
            left_out,
            runs,
            deleted_from: deleted_from(&calls),
            healing: healing::of_history(ops, &calls),
            rates_are_sane: rates_are_sane.unwrap_or_else(|| sane_rates(ops)),
            calls,
        })
    }

    pub(crate) fn shard_calls<'s>(&'s self, places: &'s [usize]) -> impl Iterator<Item = &'s Call<'a>> {
        places.iter().map(|&i| &self.calls[i])
    }

    /// The run that a call is about; empty where that is not known.
    pub(crate) fn run_of(&self, call: &Call<'a>) -> Name<'a> {
        self.runs.of_call(call)
    }

    /// Answered final reads that promised to be fresh, one node's or all.
    pub(crate) fn final_reads<'s>(&'s self, f: &'s str) -> impl Iterator<Item = &'s Call<'a>> {
        self.calls.iter().filter(move |call| call.f() == f && call.ok() && is_final(call) && is_fresh(call))
    }

    /// Shards that are surely there, each with the first answer that made it or was about it.
    pub(crate) fn known_shards(&self) -> BTreeMap<Name<'a>, &Call<'a>> {
        let mut known = BTreeMap::new();
        for call in self.calls.iter().filter(|call| call.ok() && is_of_service(call.f())) {
            for shard in made(call).map(|(shard, _)| shard).chain(call.shard()) {
                let first = known.entry(shard).or_insert(call);
                if call.end() < first.end() {
                    *first = call;
                }
            }
        }
        known
    }

    /// Whether a run may have been deleted before a place. The empty name stands for any run.
    pub(crate) fn may_be_deleted(&self, run: &str, place: usize) -> bool {
        self.deleted_from.get(run).is_some_and(|at| *at < place)
    }

    /// One thing that must not be: a sentence, and the places in the history that show it, the last being the culprit.
    pub(crate) fn violation(&self, message: String, places: impl IntoIterator<Item = usize>) -> Violation {
        let mut places: Vec<usize> = places.into_iter().filter(|&p| p != OPEN_END).collect();
        places.sort_unstable();
        places.dedup();
        Violation {
            message,
            time: places.last().map_or(0, |&p| self.ops[p].time),
            ops: places.into_iter().map(|p| self.ops[p].index).collect(),
        }
    }
}

fn deleted_from<'a>(calls: &[Call<'a>]) -> HashMap<Name<'a>, usize> {
    let mut from = HashMap::new();
    for call in calls.iter().filter(|c| c.f() == "delete-run" && !c.failed()) {
        from.entry(call.input("run").map(name).unwrap_or_default()).or_insert(call.at);
        from.entry(Name::default()).or_insert(call.at);
    }
    from
}

/// A holder counts its lease shorter by this much, so that rates off by less cannot make beliefs overlap.
pub const DRIFT_MARGIN_PPM: u64 = 100_000;

/// Whether no skew in the history went beyond the drift margin. The value of a `:skew` is a map from nodes to their clocks
/// (`{"n1" {:wall-ms 0, :rate-ppm 960000}}`), or one node's clock alone (`{:node "n1", :rate-ppm 960000}`), or a list of
/// either; whatever tells no `:rate-ppm` tells of no rate.
fn sane_rates(ops: &[Op]) -> bool {
    let mut skews = ops.iter().filter(|op| op.process == Process::Nemesis && op.f == "skew");
    skews.all(|op| is_sane(&op.value))
}

fn is_sane(skew: &Value) -> bool {
    let rate = skew.get("rate-ppm").and_then(Value::as_i64);
    let own = rate.is_none_or(|ppm| ppm.abs_diff(1_000_000) <= DRIFT_MARGIN_PPM);
    let clocks = skew.as_map().into_iter().flat_map(|clocks| clocks.iter().map(|(_, clock)| clock));
    own && clocks.chain(skew.items().unwrap_or_default()).all(is_sane)
}
