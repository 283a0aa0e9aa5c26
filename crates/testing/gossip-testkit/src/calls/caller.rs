//! A worker's client. It records each call, and switches to a new process number after a call whose outcome is unknown.

use std::sync::Arc;
use std::time::Duration;

use gossip_check::history::Value;
use gossip_check::model::Request;
use gossip_client::{Client, Error, LogPlace, OpId, Options, Tls, with_place};

use super::answers::Answered;
use super::duplicates::{DuplicateDelay, Duplicates};
use super::values::{log, with_answer};
use crate::record::clock::Clock;
use crate::record::recorder::{Call, Recorder};
use crate::rng::Stream;

/// The result of a call: its response, or the error's reason.
pub type Outcome<T> = Result<T, String>;

/// The result of a call, and its log position.
pub(super) type Placed<T> = (Result<T, Error>, Option<LogPlace>);

/// The pause between retries of a call whose outcome is unknown, and their maximum number.
const RETRY_DELAY: Duration = Duration::from_millis(300);
const MAX_RETRIES: usize = 60;

/// The settings of a caller.
#[derive(Clone, Debug)]
pub struct Start {
    /// The nodes' client addresses.
    pub endpoints: Vec<String>,
    /// The client's options.
    pub options: Options,
    /// The client's TLS credentials.
    pub tls: Option<Tls>,
    /// The recorder of the test history.
    pub recorder: Recorder,
    /// The caller's first process number. The worker name is derived from it.
    pub process: i64,
    /// Added to the process number after a call whose outcome is unknown.
    pub step: i64,
    /// The caller's lease duration.
    pub lease: Duration,
    /// The run's seed.
    pub seed: u64,
    /// Operations per second over all callers.
    pub rate: f64,
    /// Whether the caller's mutations are sent twice.
    pub duplicates: Duplicates,
}

/// A client that records its calls.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(super) client: Client,
    /// The client that sends duplicates. It has its own connections and prefers another node,
    /// so that duplicates take a different route.
    duplicate: Client,
    /// A client with default options, which waits long enough for a commit on slow disks.
    /// It resends one call at a time, because its many retries would otherwise overload the nodes during an outage.
    resender: Arc<tokio::sync::Mutex<Client>>,
    endpoints: Vec<String>,
    recorder: Recorder,
    process: i64,
    step: i64,
    pub(super) worker: String,
    pub lease: Duration,
    seed: u64,
    op_ids: Stream,
    /// A separate stream for duplicates, so that enabling them changes no other random choice.
    dice: Stream,
    rate: f64,
    duplicates: Duplicates,
}

impl Caller {
    /// A caller with the initial process number `process`, from which its worker name is derived.
    ///
    /// # Errors
    /// An address is malformed.
    pub fn new(start: Start) -> Result<Self, Error> {
        let Start { endpoints, options, tls, recorder, process, step, lease, seed, rate, duplicates } = start;
        let mut rotated = endpoints.clone();
        rotated.rotate_left(1 % endpoints.len().max(1));
        Ok(Caller {
            client: Client::lazy_tls(endpoints.clone(), options.clone(), tls.clone())?,
            duplicate: Client::lazy_tls(rotated, options, tls.clone())?,
            resender: Arc::new(tokio::sync::Mutex::new(Client::lazy_tls(endpoints.clone(), Options::default(), tls)?)),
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

    /// Starts a new stream of op ids, because the number of ids that the last session used depends on its responses.
    pub fn begin_session(&mut self, worker: usize, session: u64) {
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

    /// Records the completion of a mutation.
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

    /// Sends a mutation, and a duplicate if the nemesis requests one. If the outcome is unknown, it is retried in the
    /// background, because the history checker needs the outcome.
    pub(super) async fn send<T, F>(
        &mut self,
        asked: &Request,
        late: DuplicateDelay,
        request: impl Fn(Client) -> F + Send + Sync + 'static,
    ) -> Outcome<T>
    where
        T: Answered + Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        self.send_waiting(asked, Duration::ZERO, late, request).await
    }

    /// Like [`Caller::send`], for a request that the service may queue for `wait`.
    pub(super) async fn send_waiting<T, F>(
        &mut self,
        asked: &Request,
        wait: Duration,
        late: DuplicateDelay,
        request: impl Fn(Client) -> F + Send + Sync + 'static,
    ) -> Outcome<T>
    where
        T: Answered + Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let (recorder, f, value) = (self.recorder.clone(), asked.mutation.name(), asked.to_value());
        let invoke = move |process| recorder.invoke_waiting(process, f, value.clone(), wait);
        let request = Arc::new(request);
        let call = invoke(self.process);
        let answer = with_place(request(self.client.clone()));
        if self.duplicates.wanted() {
            self.spawn_duplicate(invoke.clone(), late, Arc::clone(&request));
        }
        let answer = answer.await;
        if is_undecided(&answer) {
            self.duplicates.spawn(self.clone().resend_until_answered(invoke, request));
        }
        self.end(call, answer)
    }

    /// Resends a call with the same op id until it is answered.
    async fn resend_until_answered<T, F>(
        self,
        invoke: impl Fn(i64) -> Call + Send + 'static,
        request: Arc<impl Fn(Client) -> F + Send + Sync + 'static>,
    ) where
        T: Answered + Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        for _ in 0..MAX_RETRIES {
            let permit = self.duplicates.resend_permit().await;
            let call = invoke(self.duplicates.process());
            let resender = self.resender.try_lock();
            let answer = with_place(request(resender.as_deref().unwrap_or(&self.duplicate).clone())).await;
            drop(permit);

            // One attempt may be rejected while another is still on its way.
            let is_open = is_undecided(&answer);
            if record_completion(&self.recorder, call, answer) && !is_open {
                return;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn spawn_duplicate<T, F>(
        &mut self,
        invoke: impl Fn(i64) -> Call + Send + 'static,
        late: DuplicateDelay,
        request: Arc<impl Fn(Client) -> F + Send + Sync + 'static>,
    ) where
        T: Answered + Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let delay = self.duplicate_delay(late);
        let elsewhere: &String = self.dice.pick(&self.endpoints);
        let elsewhere = self.duplicate.pinned(elsewhere);
        let caller = self.clone();

        self.duplicates.spawn(async move {
            tokio::time::sleep(delay).await;
            let call = invoke(caller.duplicates.process());
            caller.duplicates.note_sent();
            let answer = match with_place(request(elsewhere)).await {
                // That node did not accept the request, so try the others.
                (Err(error), _) if error.definite && is_routing_error(&error.reason) => {
                    with_place(request(caller.duplicate.clone())).await
                }
                answer => answer,
            };

            let is_open = is_undecided(&answer);
            if record_completion(&caller.recorder, call, answer) {
                caller.duplicates.note_answered();
            }
            // The original's response does not decide this: after a rejection, the duplicate can still take effect.
            if is_open {
                caller.resend_until_answered(invoke, request).await;
            }
        });
    }

    /// The duplicate is sent immediately, a little later, or after the lease has expired.
    fn duplicate_delay(&mut self, late: DuplicateDelay) -> Duration {
        let lease = u64::try_from(self.lease.as_millis()).unwrap_or(u64::MAX);
        // A shard's op log keeps its last 64 responses. This delay allows for 32 more operations.
        let soon = ((32_000.0 / self.rate) as u64).min(lease / 8);
        let most = match (late, self.dice.below(4)) {
            (_, 0) => 1,
            (DuplicateDelay::PastTheLease, 1) => lease / 2,
            (DuplicateDelay::PastTheLease, 2) => lease * 3 / 2,
            _ => soon,
        };
        Duration::from_millis(self.dice.below(most.max(1)))
    }
}

fn is_undecided<T>((outcome, _): &Placed<T>) -> bool {
    outcome.as_ref().is_err_and(|error| !error.definite)
}

/// Records the completion of a background call. Returns whether the service has processed it.
fn record_completion<T: Answered>(recorder: &Recorder, call: Call, (outcome, place): Placed<T>) -> bool {
    let call = call.at(place.as_ref().map(log));
    match outcome {
        Ok(answer) => {
            call.ok(|sent| with_answer(recorder.clock(), sent, &answer));
            true
        }
        Err(error) => {
            call.failed(&error);
            place.is_some() || (error.definite && !is_routing_error(&error.reason) && error.reason != "TIMEOUT")
        }
    }
}

/// Whether a node rejected the request without processing it.
fn is_routing_error(reason: &str) -> bool {
    matches!(reason, "NOT_LEADER" | "UNREACHABLE" | "STOPPING" | "OVERLOADED")
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use gossip_check::history::OpType;
    use gossip_check::model::Mutation;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_duplicate_is_resent_until_its_outcome_is_known() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let timeout = Duration::from_millis(40);
        let mut caller = Caller::new(Start {
            endpoints: vec![silent.local_addr().unwrap().to_string()],
            options: Options { deadline: timeout, attempt: timeout, retries: 0, ..Options::default() },
            tls: None,
            recorder: Recorder::start(),
            process: 0,
            step: 1,
            lease: timeout,
            seed: 1,
            rate: 1000.0,
            duplicates: Duplicates::default(),
        })
        .unwrap();
        caller.duplicates.set(true);

        // The original succeeds. The responses to the duplicate and to its first retry are lost.
        let mut lost = caller.client.delete_run(caller.client.op_id(), "r").await.unwrap_err();
        lost.definite = false;
        let responses = Mutex::new([Ok(()), Err(lost.clone()), Err(lost), Ok(())].into_iter());
        let respond = move |_| std::future::ready(responses.lock().unwrap().next().unwrap());
        let request = Request { tenant: "t".into(), run: "r".into(), op_id: "1".into(), mutation: Mutation::DeleteRun };
        caller.send(&request, DuplicateDelay::Soon, respond).await.unwrap();

        assert_eq!(caller.duplicates.end(Duration::from_secs(60)).await, [""; 0]);
        let history = caller.recorder.history();
        let ends: Vec<OpType> = history.iter().map(|op| op.typ).filter(|typ| *typ != OpType::Invoke).collect();
        assert_eq!(ends, [OpType::Ok, OpType::Info, OpType::Info, OpType::Ok]);
    }
}
