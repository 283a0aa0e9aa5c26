//! Derived data that several checks share: each shard's calls, run and leases. It is computed from client calls.
//! Only clock rates and the result of the last heal op come from the nemesis.

mod kinds;
mod names;
mod runs;

pub(crate) mod healing;
pub(crate) mod leaders;
pub(crate) mod leases;

use std::collections::{BTreeMap, HashMap};

use crate::allowances::Allowance;
use crate::faults::{Effect, starts};
use crate::findings::Violation;
use crate::history::{self, Call, HistoryError, Name, OPEN_END, Op, Process, Value, name};
use healing::Healing;
pub(crate) use kinds::*;
use leases::Lease;
pub(crate) use runs::{Runs, made, records};

/// The input of all checks.
#[derive(Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) ops: &'a [Op],
    /// All client calls, in order of invocation.
    pub(crate) calls: Vec<Call<'a>>,
    /// The calls of each shard, as indexes into `calls`, in order of invocation.
    pub(crate) by_shard: BTreeMap<Name<'a>, Vec<usize>>,
    pub(crate) leases: BTreeMap<Name<'a>, Vec<Lease<'a>>>,
    /// One explanation for each run whose calls were excluded from `calls`.
    pub(crate) left_out: Vec<String>,
    /// The run that each shard belongs to.
    pub(crate) runs: Runs<'a>,
    /// For each run, the position of the first deletion that may have taken effect.
    deleted_from: HashMap<Name<'a>, usize>,
    /// The result of the nemesis's last heal op, which ends all faults.
    pub(crate) healing: Healing<'a>,
    /// Whether monotonic clocks stayed within the drift margin.
    pub(crate) rates_are_sane: bool,
}

impl<'a> Facts<'a> {
    /// If `rates_are_sane` is `None`, it is derived from the clock skews in the history.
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

    /// The call's run, or an empty name if it is unknown.
    pub(crate) fn run_of(&self, call: &Call<'a>) -> Name<'a> {
        self.runs.of_call(call)
    }

    /// Successful final reads of kind `f` that are not stale.
    pub(crate) fn final_reads<'s>(&'s self, f: &'s str) -> impl Iterator<Item = &'s Call<'a>> {
        self.calls.iter().filter(move |call| call.f() == f && call.ok() && is_final(call) && is_fresh(call))
    }

    /// The shards that certainly exist, each with the first successful call that created or mentioned it.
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

    /// Whether a run may have been deleted before a position in the history. The empty name matches any run.
    pub(crate) fn may_be_deleted(&self, run: &str, place: usize) -> bool {
        self.deleted_from.get(run).is_some_and(|at| *at < place)
    }

    /// A violation at these positions in the history. The report shows the last one as the offending op.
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

/// Whether all skews stayed within the drift margin. The value of a `:skew` maps nodes to clocks (`{"n1" {:wall-ms 0,
/// :rate-ppm 960000}}`), or is one clock (`{:node "n1", :rate-ppm 960000}`), or a list of either. A clock without
/// `:rate-ppm` is ignored.
fn sane_rates(ops: &[Op]) -> bool {
    let mut skews = ops.iter().filter(|op| op.process == Process::Nemesis && starts(&op.f, &[Effect::SkewsClocks]));
    skews.all(|op| is_sane(&op.value))
}

fn is_sane(skew: &Value) -> bool {
    let rate = skew.get("rate-ppm").and_then(Value::as_i64);
    let own = rate.is_none_or(|ppm| ppm.abs_diff(1_000_000) <= Allowance::ClockDrift.amount().unsigned_abs());
    let clocks = skew.as_map().into_iter().flat_map(|clocks| clocks.iter().map(|(_, clock)| clock));
    own && clocks.chain(skew.items().unwrap_or_default()).all(is_sane)
}
