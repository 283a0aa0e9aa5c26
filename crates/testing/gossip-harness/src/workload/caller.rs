//! A worker's way to the service: sends, notes the beginning and the end, and takes a new process number after an operation whose
//! outcome is open.

use std::sync::Arc;
use std::time::Duration;

use gossip_check::history::Value;
use gossip_check::service::Request;
use gossip_client::{Client, Error, LogPlace, OpId, Options, Tls, with_place};

use super::duplicates::{Duplicates, Late};
use super::values::{Answered, log, with_answer};
use crate::clock::Clock;
use crate::recorder::{Call, Recorder};
use crate::rng::Stream;

/// An ended operation: what came back, or the reason in the error table.
pub type Outcome<T> = Result<T, String>;

/// How a call ended, and where in the log that was decided.
pub(super) type Placed<T> = (Result<T, Error>, Option<LogPlace>);

/// Between two tries to learn what became of a call without an answer, and how many there are.
const ASK_AGAIN: Duration = Duration::from_millis(300);
const QUESTIONS: usize = 60;

/// What a caller is made of.
#[derive(Clone, Debug)]
pub struct Start {
    /// Where the nodes are, for clients.
    pub endpoints: Vec<String>,
    /// How its client behaves.
    pub options: Options,
    /// With what it shows who it is.
    pub tls: Option<Tls>,
    /// Notes what it does.
    pub recorder: Recorder,
    /// Its first process; the worker is named after it.
    pub process: i64,
    /// Added to the process number when one is spent.
    pub step: i64,
    /// The length of its leases.
    pub lease: Duration,
    /// The seed of what it draws.
    pub seed: u64,
    /// Operations a second over all callers.
    pub rate: f64,
    /// Whether its mutations are sent twice.
    pub duplicates: Duplicates,
}

/// A way to the service.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(super) client: Client,
    /// Has connections and a favourite node of its own: what it sends does not travel with what `client` sends.
    duplicate: Client,
    endpoints: Vec<String>,
    recorder: Recorder,
    process: i64,
    step: i64,
    pub(super) worker: String,
    pub(super) lease: Duration,
    seed: u64,
    op_ids: Stream,
    /// Of the duplicates alone, so that nothing else shifts when the nemesis turns them on.
    dice: Stream,
    rate: f64,
    duplicates: Duplicates,
}

impl Caller {
    /// A caller that begins as process `process` and names its worker after it.
    ///
    /// # Errors
    /// An address that is none.
    pub fn new(start: Start) -> Result<Self, Error> {
        let Start { endpoints, options, tls, recorder, process, step, lease, seed, rate, duplicates } = start;
        let mut rotated = endpoints.clone();
        rotated.rotate_left(1 % endpoints.len().max(1));
        Ok(Caller {
            client: Client::lazy_tls(endpoints.clone(), options.clone(), tls.clone())?,
            duplicate: Client::lazy_tls(rotated, options, tls)?,
            endpoints,
            recorder,
            process,
            step,
            worker: format!("w{process}"),
            lease,
            seed,
            op_ids: Stream::new(seed, &format!("op-ids-{process}")),
            dice: Stream::new(seed, &format!("duplicates-{process}")),
            rate,
            duplicates,
        })
    }

    /// Replaces the caller's own client by one that it shares with others.
    #[must_use]
    pub fn with_client(self, client: Client) -> Self {
        Caller { client, ..self }
    }

    /// Op ids are drawn anew for each session: how many the last one needed depended on its answers.
    pub(super) fn begin_session(&mut self, worker: usize, session: u64) {
        self.op_ids = Stream::new(self.seed, &format!("op-ids-{worker}-{session}"));
    }

    /// A fresh op id.
    pub fn op_id(&mut self) -> OpId {
        OpId::fresh(self.op_ids.wide(), gossip_client::clock::Moment::now())
    }

    /// The client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The recorder's clock.
    pub fn clock(&self) -> Clock {
        self.recorder.clock()
    }

    pub(super) fn begin(&self, f: &'static str, value: Value) -> Call {
        self.recorder.invoke(self.process, f, value)
    }

    /// Notes how a mutation ended.
    pub(super) fn end<T: Answered>(&mut self, call: Call, (outcome, place): Placed<T>) -> Outcome<T> {
        let clock = self.clock();
        self.end_with(call, outcome, place.as_ref().map(log), |sent, answer| with_answer(clock, sent, answer))
    }

    pub(super) fn end_with<T>(
        &mut self,
        call: Call,
        outcome: Result<T, Error>,
        log: Option<Value>,
        add: impl FnOnce(Value, &T) -> Value,
    ) -> Outcome<T> {
        let call = call.at(log);
        match outcome {
            Ok(value) => {
                call.ok(|sent| add(sent, &value));
                Ok(value)
            }
            Err(error) => {
                if !call.failed(&error) {
                    self.process += self.step;
                    self.worker = format!("w{}", self.process);
                }
                Err(error.reason)
            }
        }
    }

    /// Carries a mutation out, and its duplicate beside it if the nemesis wants one. Where no answer comes, it is asked again in the background
    /// what became of it: the judge needs to know.
    pub(super) async fn send<T, F>(
        &mut self,
        asked: &Request,
        late: Late,
        request: impl Fn(Client) -> F + Send + Sync + 'static,
    ) -> Outcome<T>
    where
        T: Answered + Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let (f, value, request) = (asked.ask.name(), asked.to_value(), Arc::new(request));
        let call = self.begin(f, value.clone());
        let answer = with_place(request(self.client.clone()));
        if self.duplicates.wanted() {
            self.spawn_duplicate(f, value.clone(), late, Arc::clone(&request));
        }
        let answer = answer.await;
        if answer.0.as_ref().is_err_and(|error| !error.definite) {
            self.learn(f, value, request);
        }
        self.end(call, answer)
    }

    /// Sends a call again under its op id until it is answered.
    fn learn<T, F>(&self, f: &'static str, value: Value, request: Arc<impl Fn(Client) -> F + Send + Sync + 'static>)
    where
        T: Answered + Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let (client, recorder, duplicates) = (self.duplicate.clone(), self.recorder.clone(), self.duplicates.clone());
        self.duplicates.spawn(async move {
            for _ in 0..QUESTIONS {
                let call = recorder.invoke(duplicates.process(), f, value.clone());
                if note(&recorder, call, with_place(request(client.clone())).await) {
                    return;
                }
                tokio::time::sleep(ASK_AGAIN).await;
            }
        });
    }

    fn spawn_duplicate<T, F>(
        &mut self,
        f: &'static str,
        value: Value,
        late: Late,
        request: Arc<impl Fn(Client) -> F + Send + Sync + 'static>,
    ) where
        T: Answered + Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let delay = self.duplicate_delay(late);
        let elsewhere: &String = self.dice.pick(&self.endpoints);
        let elsewhere = self.duplicate.pinned(elsewhere);
        let (client, recorder, duplicates) = (self.duplicate.clone(), self.recorder.clone(), self.duplicates.clone());
        self.duplicates.spawn(async move {
            tokio::time::sleep(delay).await;
            let call = recorder.invoke(duplicates.process(), f, value);
            duplicates.note_sent();
            let answer = match with_place(request(elsewhere)).await {
                // That node took nothing: the request goes on to one that does.
                (Err(error), _) if error.definite && is_of_the_way(&error.reason) => with_place(request(client)).await,
                answer => answer,
            };
            if note(&recorder, call, answer) {
                duplicates.note_answered();
            }
        });
    }

    /// Together with the first, a little later, or when the lease is long over.
    fn duplicate_delay(&mut self, late: Late) -> Duration {
        let lease = u64::try_from(self.lease.as_millis()).unwrap_or(u64::MAX);
        // A shard keeps the answers of its newest 64 operations: half as many may be sent meanwhile.
        let soon = ((32_000.0 / self.rate) as u64).min(lease / 8);
        let most = match (late, self.dice.below(4)) {
            (_, 0) => 1,
            (Late::PastTheLease, 1) => lease / 2,
            (Late::PastTheLease, 2) => lease * 3 / 2,
            _ => soon,
        };
        Duration::from_millis(self.dice.below(most.max(1)))
    }
}

/// Notes how a call in the background ended. Says whether the service has answered it.
fn note<T: Answered>(recorder: &Recorder, call: Call, (outcome, place): Placed<T>) -> bool {
    let call = call.at(place.as_ref().map(log));
    match outcome {
        Ok(answer) => {
            call.ok(|sent| with_answer(recorder.clock(), sent, &answer));
            true
        }
        Err(error) => {
            call.failed(&error);
            place.is_some() || (error.definite && !is_of_the_way(&error.reason))
        }
    }
}

/// Refusals by a node that did not take the request.
fn is_of_the_way(reason: &str) -> bool {
    matches!(reason, "NOT_LEADER" | "UNREACHABLE" | "STOPPING" | "OVERLOADED")
}
