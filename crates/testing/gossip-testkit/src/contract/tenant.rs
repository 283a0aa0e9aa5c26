//! One tenant with its model, and the check of a mutation's response.

use std::collections::{HashMap, VecDeque};
use std::fmt::Debug;
use std::time::Duration;

use gossip_check::history::Value;
use gossip_check::model::{Answer, Id, Logged, Moment, Mutation, Refusal, Request, Response, Run, Service};
use gossip_proto::errors::ErrorDetail;
use tokio::time::{Instant, sleep_until};

use super::send::{Answered, send};
use super::views::Texts;
use super::wire::{Failed, Outcome, Wire};
use super::{TENANTS, values};
use crate::rng::Stream;

/// The number of requests that are kept to be repeated. It exceeds what an item remembers.
const KEPT: usize = 48;
/// How long a request may wait for the deadline of its shard's lease, in milliseconds.
const DEADLINE_WAIT_MS: u64 = 120;

#[derive(Debug)]
pub(super) struct Tenant {
    pub(super) number: u64,
    pub(super) name: Id,
    pub(super) model: Service,
    pub(super) texts: HashMap<Id, Texts>,
    /// The log entry that the model has reached, the lease clock there, and when this process learned of it.
    pub(super) index: u64,
    now: u64,
    learned: Instant,
    /// The latest requests that entered the log.
    pub(super) sent: VecDeque<Request>,
}

/// Names sort like their numbers.
pub(super) fn name(number: u64) -> String {
    format!("{TENANTS}{number:08}")
}

/// The log index and the lease clock of a rejection by the state machine.
pub(super) fn place(error: &ErrorDetail) -> Option<(u64, u64)> {
    let number = |name: &str| error.metadata.get(name)?.parse().ok();
    number("index").zip(number("lease-clock-ms"))
}

/// A reason as the model spells it.
pub(super) fn refusal(error: &ErrorDetail) -> String {
    error.reason.to_ascii_lowercase().replace('_', "-")
}

/// Shortens a message that quotes large values.
pub(super) fn brief(text: &str) -> String {
    const LONGEST: usize = 400;
    text.char_indices().nth(LONGEST).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// Describes two values from where they begin to differ.
pub fn difference(seen: &impl Debug, expected: &impl Debug) -> String {
    let texts = [format!("{seen:?}"), format!("{expected:?}")];
    let same = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
    let [seen, expected] = texts.map(|text| brief(&text.chars().skip(same.saturating_sub(60)).collect::<String>()));
    format!("the response has `{seen}`, but must have `{expected}`")
}

impl Tenant {
    pub(super) fn new(number: u64) -> Self {
        let (model, texts, sent) = Default::default();
        Tenant { number, name: name(number).into(), model, texts, index: 0, now: 0, learned: Instant::now(), sent }
    }

    pub(super) fn run(&self, name: &str) -> Option<&Run> {
        self.model.run(&self.name, name)
    }

    pub(super) fn moment(&self) -> Moment {
        Moment { now: self.now, latest: self.now, assume_live: false }
    }

    /// Moves the model to a later position in the log.
    pub(super) fn advance(&mut self, (index, now): (u64, u64)) {
        (self.index, self.now, self.learned) = (index, now, Instant::now());
        self.model.expire(self.moment());
    }

    pub(super) fn request(&self, rng: &mut Stream, run: &str, mutation: Mutation) -> Request {
        Request { tenant: self.name.clone(), run: run.into(), op_id: format!("{:032x}", rng.wide()).into(), mutation }
    }

    /// The requests that replace this tenant's runs by an empty one, the first request last.
    /// Too many tenants without any run would raise the fences of new tenants.
    pub(super) fn cleanup(self, rng: &mut Stream) -> Vec<Request> {
        let runs = self.model.runs().map(|([_, run], _)| run).filter(|run| ***run != *values::LOCKS);
        let mutations = || [Mutation::DeleteRun, Mutation::CancelRun { reason: "abandoned".into() }];
        let pairs = runs.flat_map(|run| mutations().map(|mutation| (run, mutation)));
        let mut requests = vec![self.request(rng, "kept", Mutation::CreateRun { metadata: [].into() })];
        requests.extend(pairs.map(|(run, mutation)| self.request(rng, run, mutation)));
        requests
    }

    /// Sends a request and checks its response. Returns whether it took effect.
    pub(super) async fn mutate(&mut self, wire: &mut Wire, rng: &mut Stream, request: Request) -> Outcome<bool> {
        self.aim_at_deadline(rng, &request).await;
        let checked = match send(wire, &request, rng.chance(20)).await {
            Ok(answered) => self.check_answer(&request, &answered).inspect(|_| wire.count(Some(answered.rpc))),
            Err(Failed::Rejected(error)) => {
                self.check_rejection(&request, &error).map(|()| false).inspect(|_| wire.count(None))
            }
            Err(other) => Err(other),
        };
        let Err(Failed::Wrong(guarantee, problem)) = checked else { return checked };

        let call = format!("{} in {} at entry {}", request.mutation.name(), request.run, self.index);
        let fields = brief(&format!("{:?}", request.mutation));
        Err(Failed::Wrong(guarantee, format!("{call}: {}; request: {fields}", brief(&problem))))
    }

    /// Sometimes delays a request until a few milliseconds before or after its shard's lease ends.
    async fn aim_at_deadline(&self, rng: &mut Stream, request: &Request) {
        let shard = request.mutation.shard().and_then(|name| self.run(&request.run)?.shards.get(name));
        let left = shard.and_then(|shard| shard.live(self.moment())).map(|lease| lease.deadline - self.now);
        if let Some(left) = left.filter(|left| *left <= DEADLINE_WAIT_MS && rng.chance(50)) {
            sleep_until(self.learned + Duration::from_millis(left.saturating_sub(rng.below(10)))).await;
        }
    }

    fn check_answer(&mut self, request: &Request, Answered { answer, write, .. }: &Answered) -> Outcome<bool> {
        let claimed = if let Answer::Granted(grant) = answer { Some(&grant.shard[..]) } else { None };
        let value = answer.to_value(Value::Nil);
        let response = Response::Answer(&value, write.effect_index);
        self.check_entry(request, (write.index, write.lease_clock_ms), claimed, response)?;
        let is_new = write.effect_index == write.index;
        match &request.mutation {
            Mutation::CreateRun { metadata } | Mutation::CreatePool { metadata, .. } if is_new => {
                self.texts.insert(request.run.clone(), Texts { metadata: metadata.to_vec(), reason: String::new() });
            }
            Mutation::FailRun { reason } | Mutation::CancelRun { reason } if is_new => {
                self.texts.entry(request.run.clone()).or_default().reason = reason.to_string();
            }
            _ => {}
        }
        Ok(is_new)
    }

    fn check_rejection(&mut self, request: &Request, error: &ErrorDetail) -> Outcome<()> {
        let reason = refusal(error);
        match place(error) {
            Some(place) => self.check_entry(request, place, None, Response::Refusal(&reason)),
            None if malformed(request).contains(&&reason[..]) && error.metadata.contains_key("field") => Ok(()),
            None => Err(Failed::wrong(format!("it was rejected before the log with {reason}: {}", error.message))),
        }
    }

    fn check_entry(
        &mut self,
        request: &Request,
        (index, now): (u64, u64),
        claimed: Option<&str>,
        response: Response<'_>,
    ) -> Outcome<()> {
        if index <= self.index || now < self.now {
            let problem = format!("the next response has entry {index} at {now} ms, after one at {} ms", self.now);
            return Err(Failed::wrong(problem));
        }
        self.advance((index, now));
        if let Some(reason) = malformed(request).first() {
            return Err(Failed::wrong(format!("it entered the log, but must be rejected with {reason}")));
        }
        self.sent.push_front(request.clone());
        self.sent.truncate(KEPT);
        let logged = Logged { index, at: self.moment(), request, claimed, rotates_claims: Some(true) };
        let checked = self.model.check(&logged, response);
        checked.map_err(|wrong| Failed::Wrong(Some(wrong.id), format!("{}: {}", wrong.id, wrong.what)))
    }
}

/// The model's reasons, and one for names that are too long, which the model does not check.
pub(super) fn malformed(request: &Request) -> Vec<Refusal> {
    let is_too_long = match &request.mutation {
        Mutation::Register { shards, .. } => shards.iter().any(|root| root.shard.len() > values::NAME),
        Mutation::Acquire { worker, .. }
        | Mutation::Claim { worker, .. }
        | Mutation::JoinPool { worker, .. }
        | Mutation::LeavePool { worker }
        | Mutation::Lock { worker, .. } => worker.len() > values::WORKER,
        Mutation::Write(held, _) => held.worker.len() > values::WORKER,
        _ => false,
    };
    let mut reasons = request.malformed();
    reasons.extend((is_too_long || request.run.len() > values::NAME).then_some("invalid-argument"));
    reasons
}
