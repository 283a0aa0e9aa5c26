//! Steers the load towards the outcomes that it has seen least.
//! Random requests rarely reach those that need several steps, such as unparking a shard,
//! because a fault soon ends the tenant.

use std::collections::HashMap;

use gossip_check::model::{Expected, Logged, Mutation as M, Request};

use super::tenant::{Tenant, malformed};
use crate::rng::Stream;

/// The number of requests from which a steered one is chosen.
const CANDIDATES: usize = 8;
/// How much one occurrence counts. The steps that lead to a lease count least, because most other changes need one.
const STEP_WEIGHT: u64 = 1;
const CHANGE_WEIGHT: u64 = 5;
/// For an outcome that leads nowhere: a rejection, a repetition, or the early end of a run.
const DEAD_END_WEIGHT: u64 = 60;

/// How often each kind of mutation was drawn with each outcome.
#[derive(Debug, Default)]
pub(super) struct Novelty(HashMap<[&'static str; 2], u64>);

impl Novelty {
    /// The tenant's next request. One in three is not steered, so that common outcomes still meet many states.
    /// Nor is a malformed one replaced, because many different limits share one outcome.
    pub(super) fn draw(&mut self, tenant: &Tenant, rng: &mut Stream) -> Request {
        let first = tenant.draw(rng);
        let count = if rng.chance(33) || !malformed(&first).is_empty() { 1 } else { CANDIDATES };
        let candidates = std::iter::once(first).chain((1..count).map(|_| tenant.draw(rng)));
        let candidates = candidates.map(|request| (predict(tenant, &request), request));
        let rarest = candidates.min_by_key(|((outcome, _), _)| self.0.get(outcome).copied());
        let ((outcome, weight), request) = rarest.expect("there is a candidate");
        *self.0.entry(outcome).or_default() += weight;
        request
    }
}

/// The request's kind and outcome according to the model, and their weight.
fn predict(tenant: &Tenant, request: &Request) -> ([&'static str; 2], u64) {
    let logged =
        Logged { index: tenant.index + 1, at: tenant.moment(), request, claimed: None, rotates_claims: Some(true) };
    let (outcome, weight) = match tenant.model.expected(&logged) {
        Expected::New => match request.mutation {
            M::CreateRun { .. } | M::CreatePool { .. } | M::Register { .. } | M::StartRun => ("ok", STEP_WEIGHT),
            M::Acquire { .. } | M::Claim { .. } => ("ok", STEP_WEIGHT),
            M::CancelRun { .. } | M::FailRun { .. } => ("ok", DEAD_END_WEIGHT),
            _ => ("ok", CHANGE_WEIGHT),
        },
        Expected::Repeated(..) => ("repeated", DEAD_END_WEIGHT),
        Expected::Refused(reasons) => (reasons.first().copied().unwrap_or_default(), DEAD_END_WEIGHT),
    };
    ([request.mutation.name(), outcome], weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The outcomes of 1,500 requests to the model alone, in tenants that last for 60 requests.
    fn outcomes(seed: u64, mut draw: impl FnMut(&Tenant, &mut Stream) -> Request) -> Vec<[&'static str; 2]> {
        let (mut rng, mut outcomes) = (Stream::new(seed, "test"), Vec::new());
        for number in 1..=25 {
            let mut tenant = Tenant::new(number);
            for index in 1..=60 {
                tenant.advance((index, index * 20));
                let request = draw(&tenant, &mut rng);
                let (outcome, _) = predict(&tenant, &request);
                if outcome[1] == "ok" {
                    let at = tenant.moment();
                    tenant.model.execute(&Logged {
                        index,
                        at,
                        request: &request,
                        claimed: None,
                        rotates_claims: Some(true),
                    });
                }
                outcomes.push(outcome);
            }
        }
        outcomes
    }

    #[test]
    fn steering_reaches_deep_outcomes_more_often() {
        let deep = |outcomes: Vec<[&str; 2]>| {
            let is_deep = |outcome: &&[&str; 2]| {
                matches!(outcome, ["unpark" | "skip" | "split-replace" | "report-item", "ok"] | [_, "shard-parked"])
            };
            outcomes.iter().filter(is_deep).count()
        };
        let mut novelty = Novelty::default();
        let steered = deep(outcomes(1, |tenant, rng| novelty.draw(tenant, rng)));
        let random = deep(outcomes(1, Tenant::draw));
        assert!(steered > 2 * random, "{steered} steered, {random} random");
    }

    #[test]
    fn steering_keeps_the_leases_of_invalid_length() {
        let invalid = |outcomes: Vec<[&str; 2]>| {
            let has_lease = |name| ["acquire", "claim", "renew", "join-pool", "lock"].contains(&name);
            outcomes.iter().filter(|[name, outcome]| has_lease(*name) && *outcome == "invalid-argument").count()
        };
        let mut novelty = Novelty::default();
        let steered = invalid(outcomes(1, |tenant, rng| novelty.draw(tenant, rng)));
        let random = invalid(outcomes(1, Tenant::draw));
        assert!(4 * steered >= 3 * random && random > 0, "{steered} steered, {random} random");
    }
}
