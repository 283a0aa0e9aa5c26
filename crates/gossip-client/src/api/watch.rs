//! Watches a run, and resumes after broken streams and failovers.

use std::time::Duration;

use gossip_proto::v1;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::Streaming;

use crate::api::runs::service;
use crate::call::flow::Class;
use crate::call::retry::ExtraRetries;
use crate::client::Client;
use crate::client::attempt::Served;
use crate::error::{DEADLINE, Error, TRANSPORT};
use crate::options::Options;
use crate::route::router::Outcome;
use crate::values::convert;
use crate::values::types::{Read, RunInfo, RunStatus};

/// A stream of a run's changes. See [`Client::watch_run`].
#[derive(Debug)]
pub struct RunWatch {
    /// `None` while the task has it.
    watcher: Option<Watcher>,
    /// The task that waits for the next change. It outlives a cancelled call to `next`. Otherwise a caller with a
    /// short timer would restart every timeout, and never leave a node that hangs.
    waiting: JoinSet<(Watcher, Change)>,
}

type Change = Option<Result<Read<RunInfo>, Error>>;

/// The state of a watch.
#[derive(Debug)]
struct Watcher {
    client: Client,
    run: String,
    stream: Option<Served<Streaming<v1::WatchRunResponse>>>,
    /// The last change returned.
    seen: Option<u64>,
    over: bool,
}

/// The delay before reopening a stream.
const PAUSE: Duration = Duration::from_millis(50);

impl Client {
    /// Yields the run's current state, then its state after each change, until it has ended. Several changes may be
    /// coalesced into one. If its node stops, hangs or falls behind, the watch continues at another node without
    /// duplicates.
    pub fn watch_run(&self, run: &str) -> RunWatch {
        let watcher = Watcher { client: self.clone(), run: run.into(), stream: None, seen: None, over: false };
        RunWatch { watcher: Some(watcher), waiting: JoinSet::new() }
    }
}

impl RunWatch {
    /// The next change; `None` after the one that ended the run, or after an error. Cancel-safe.
    ///
    /// # Errors
    /// `RUN_NOT_FOUND` if the run does not exist or is deleted. A connection error if no node
    /// responds within the client's deadline.
    pub async fn next(&mut self) -> Option<Result<Read<RunInfo>, Error>> {
        if let Some(mut watcher) = self.watcher.take() {
            self.waiting.spawn(async move {
                let change = watcher.next().await;
                (watcher, change)
            });
        }
        match self.waiting.join_next().await? {
            Ok((watcher, change)) => {
                self.watcher = Some(watcher);
                change
            }
            Err(error) => Some(Err(Error::own(TRANSPORT, true, format!("the watch stopped: {error}")))),
        }
    }
}

impl Watcher {
    async fn next(&mut self) -> Change {
        let mut failing: Option<Instant> = None;
        while !self.over {
            let error = match self.step().await {
                Ok(Some(run)) => return Some(Ok(run)),
                // The new stream works, although the run has not changed.
                Ok(None) => {
                    failing = None;
                    continue;
                }
                Err(error) => error,
            };
            let options = self.client.options();
            let since = *failing.get_or_insert_with(Instant::now);
            let may_resume = error.is_passing() && options.retries > 0 && since.elapsed() < options.deadline;

            // A stream that could not be opened has had its retries.
            let Some((_, connection)) = self.stream.take().filter(|_| may_resume) else {
                self.over = true;
                return Some(Err(error));
            };
            self.client.observe(&connection.address, Instant::now(), Outcome::of(&error, false));
            sleep(error.retry_after.unwrap_or(PAUSE)).await;
        }
        None
    }

    /// Reads one message. Returns `None` if it has no new change.
    async fn step(&mut self) -> Result<Option<Read<RunInfo>>, Error> {
        let (stream, connection) = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let opened = self.client.open_watch(&self.run).await?;
                self.stream.insert(opened)
            }
        };
        let options = self.client.options();
        let message = tokio::select! {
            biased;
            message = stream.message() => message,
            () = connection.silence(options.attempt), if options.retries > 0 => {
                return Err(Error::own(DEADLINE, true, format!("{} stopped responding", connection.address)));
            }
        };
        let message = match message {
            Ok(Some(message)) => message,
            Ok(None) => return Err(Error::own(TRANSPORT, false, "the watch stream closed before the run ended")),
            Err(status) => return Err(Error::from_status(&status, "watch")),
        };
        let run = convert::read(convert::run(message.run)?, message.read)?;
        if self.seen.is_some_and(|seen| run.value.changed_at <= seen) {
            return Ok(None);
        }
        self.seen = Some(run.value.changed_at);
        self.over = !matches!(run.value.status, RunStatus::Open | RunStatus::Active);
        Ok(Some(run))
    }
}

impl Client {
    async fn open_watch(&self, run: &str) -> Result<Served<Streaming<v1::WatchRunResponse>>, Error> {
        let request = v1::WatchRunRequest { tenant: self.tenant(), run: run.into() };
        let Options { deadline, retries, .. } = *self.options();
        let until_deadline = ExtraRetries::NONE.transient_while(move |elapsed| retries > 0 && elapsed < deadline);
        let client = self.managed(Class::Read, until_deadline);
        client.open_stream(request, |channel, request| async move { service(channel).watch_run(request).await }).await
    }
}
