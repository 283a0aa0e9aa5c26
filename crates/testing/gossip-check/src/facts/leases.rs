//! Reconstructs leases from a history.

use std::collections::HashMap;

use super::kinds::{is_grant, is_lease_end, is_lease_write};
use crate::history::{Call, Name, name};

/// A grant with its renewals and its end. Unless noted, times are milliseconds on the lease clock.
#[derive(Debug, Clone)]
pub(crate) struct Lease<'a> {
    pub(crate) fence: i64,
    pub(crate) worker: Name<'a>,
    /// The position of the grant's first response in the history.
    pub(crate) end: usize,
    pub(crate) granted: Option<i64>,
    /// The deadline of the original grant.
    pub(crate) first_deadline: Option<i64>,
    /// The latest known deadline, from the grant or a successful renewal.
    pub(crate) known_deadline: i64,
    /// Successful renewals.
    pub(crate) renewals: Vec<Call<'a>>,
    /// All responses to the grant, including replays.
    pub(crate) answers: Vec<Call<'a>>,
    /// The position in the history where the holder first tried to release the lease.
    pub(crate) ended_from: Option<usize>,
    /// The time of that attempt, in nanoseconds on the recorder's clock.
    pub(crate) ended_at: Option<i64>,
}

impl<'a> Lease<'a> {
    /// Whether this lease may have been released before another lease's grant returned.
    pub(crate) fn given_up_before(&self, other: &Lease<'_>) -> bool {
        self.ended_from.is_some_and(|from| from < other.end)
    }

    /// The intervals of real time, in nanoseconds, in which the holder considered the lease valid.
    /// Each is paired with the call whose response began it.
    /// A renewal extends an interval, but does not fill a gap before it.
    pub(crate) fn beliefs(&self) -> impl Iterator<Item = (i64, i64, &Call<'a>)> {
        self.answers.iter().chain(&self.renewals).filter_map(|call| {
            let from = call.end_time()?;
            let until = call.output_int("believed-until")?;
            let to = self.ended_at.map_or(until, |ended| until.min(ended));
            (from < to).then_some((from, to, call))
        })
    }
}

/// The distinct grants of one shard, in order of first invocation. Responses belong to one grant if op id and fence are
/// equal. The op id alone is not enough: once evicted from the op log, it can be granted again with a new fence.
pub(crate) fn granted<'a>(calls: &[Call<'a>], places: &[usize]) -> Vec<Lease<'a>> {
    let own = || places.iter().map(|&i| calls[i]);
    let mut writes: HashMap<i64, Vec<Call<'a>>> = HashMap::new();
    for call in own().filter(|c| is_lease_write(c.f())) {
        if let Some(fence) = call.input_int("fence") {
            writes.entry(fence).or_default().push(call);
        }
    }
    let mut order: Vec<Vec<Call<'a>>> = Vec::new();
    let mut by_id: HashMap<(Name<'a>, i64), usize> = HashMap::new();
    for call in own().filter(|c| is_grant(c.f()) && c.ok()) {
        let Some(fence) = call.output_int("fence") else { continue };
        match call.op_id() {
            Some(id) => {
                let place = *by_id.entry((id, fence)).or_insert(order.len());
                if place == order.len() {
                    order.push(Vec::new());
                }
                order[place].push(call);
            }
            None => order.push(vec![call]),
        }
    }
    order.into_iter().filter_map(|answers| lease(answers, &writes)).collect()
}

fn lease<'a>(answers: Vec<Call<'a>>, writes: &HashMap<i64, Vec<Call<'a>>>) -> Option<Lease<'a>> {
    let first = *answers.iter().min_by_key(|c| c.end())?;
    let fence = first.output_int("fence")?;
    let worker = first.output("worker").map(name);
    // If either call omits the worker, the fence alone identifies the lease.
    let is_own = |c: &Call<'a>| c.output("worker").map(name).zip(worker.as_ref()).is_none_or(|(by, own)| by == *own);
    let own: &[Call<'a>] = writes.get(&fence).map(Vec::as_slice).unwrap_or_default();
    let renewals: Vec<Call<'a>> = own.iter().filter(|c| c.f() == "renew" && c.ok() && is_own(c)).copied().collect();
    let ends = || own.iter().filter(|c| is_lease_end(c.f()) && !c.failed());
    let first_deadline = first.output_int("deadline");
    let deadlines = renewals.iter().filter_map(|c| c.output_int("deadline"));
    Some(Lease {
        fence,
        worker: worker.unwrap_or_default(),
        end: first.end(),
        granted: first.output_int("granted"),
        first_deadline,
        known_deadline: deadlines.chain(first_deadline).max().unwrap_or(0),
        ended_from: ends().map(|c| c.at).min(),
        ended_at: ends().map(Call::time).min(),
        renewals,
        answers,
    })
}
