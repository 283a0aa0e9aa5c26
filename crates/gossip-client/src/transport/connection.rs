//! The connection to one address, and how to find out whether it still works.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::transport::bytes_codec;
use crate::transport::last_commit::LastCommit;
use crate::transport::pipeline::Pipeline;

/// The standard health check. It needs no credentials and does not involve consensus.
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";

/// The connection to one node.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) address: String,
    pub(crate) channel: Channel,
    pub(crate) pipeline: Pipeline,
    /// When the last probe was answered. It is locked during a probe, so that all calls share one.
    probed: Mutex<Option<Instant>>,
    /// The monitor for each interval that a call uses.
    monitors: std::sync::Mutex<BTreeMap<Duration, Weak<Monitor>>>,
    has_responded: AtomicBool,
    pub(crate) last_commit: LastCommit,
}

/// A task that probes a connection for all calls that wait on it, and ends with the last of them. If each call woke up
/// for each probe, thousands of waiters would occupy the client's thread.
#[derive(Debug)]
struct Monitor {
    is_silent: watch::Receiver<bool>,
    _task: JoinSet<()>,
}

impl Connection {
    pub(crate) fn new(address: &str, channel: Channel) -> Self {
        Connection {
            address: address.into(),
            channel,
            pipeline: Pipeline::new(Handle::current()),
            probed: Mutex::default(),
            monitors: std::sync::Mutex::default(),
            has_responded: AtomicBool::new(false),
            last_commit: LastCommit::default(),
        }
    }

    /// A new connection to the same address. Its requests may queue on the link behind those of this one.
    pub(crate) fn replacement(&self, channel: Channel) -> Self {
        let new = Connection { last_commit: self.last_commit.clone(), ..Connection::new(&self.address, channel) };
        new.pipeline.inherit(&self.pipeline);
        new
    }

    /// Whether a node has ever responded on this connection, even with an error.
    pub(crate) fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    /// Records the outcome of a request, and returns whether it came from a node.
    pub(crate) fn note_outcome<T>(&self, outcome: &Result<T, Status>) -> bool {
        // Only a failure of the transport has a source.
        let is_response = outcome.as_ref().err().is_none_or(|status| status.source().is_none());
        self.has_responded.fetch_or(is_response, Ordering::Relaxed);
        is_response
    }

    /// Resolves when a request that is sent now is overdue, which is usually after `time`.
    ///
    /// It gets `extension` after the response to each earlier write, up to a total of `limit`.
    pub(crate) async fn overdue(&self, time: Duration, limit: Duration, extension: Duration) {
        let sent = Instant::now();
        let mut allowed = time;
        while sent.elapsed() < allowed {
            sleep(allowed.saturating_sub(sent.elapsed())).await;
            if let Some(answered) = self.last_commit.ahead_of(sent) {
                allowed = (answered - sent).saturating_add(extension).min(limit);
            }
        }
    }

    /// Whether a node responds, even with an error.
    pub(crate) async fn probe(&self) -> bool {
        let response = Box::pin(bytes_codec::call(self.channel.clone(), HEALTH_CHECK, Request::new(Vec::new()))).await;
        self.note_outcome(&response)
    }

    /// Sends a probe each `interval`, and resolves when one is not answered within that time.
    ///
    /// A watch or a queued call may rightly get no response for minutes. A paused node would hold
    /// it until the keepalive closes the connection. That timeout must be long, because it fails
    /// all calls, even those that are merely slow.
    pub(crate) async fn silence(self: &Arc<Self>, interval: Duration) {
        sleep(interval).await;
        loop {
            let monitor = self.monitor(interval);
            // This fails if the monitor's runtime has ended.
            if monitor.is_silent.clone().wait_for(|is_silent| *is_silent).await.is_ok() {
                return;
            }
        }
    }

    /// The monitor that is running, or else a new one.
    fn monitor(self: &Arc<Self>, interval: Duration) -> Arc<Monitor> {
        let mut monitors = self.monitors.lock().unwrap_or_else(PoisonError::into_inner);
        let known = monitors.get(&interval).and_then(Weak::upgrade);
        if let Some(running) = known.filter(|monitor| monitor.is_silent.has_changed().is_ok()) {
            return running;
        }

        let (report, is_silent) = watch::channel(false);
        let connection = Arc::clone(self);
        let mut task = JoinSet::new();
        task.spawn(async move {
            connection.unanswered_probe(interval).await;
            report.send_replace(true);
        });

        let monitor = Arc::new(Monitor { is_silent, _task: task });
        monitors.retain(|_, other| other.strong_count() > 0);
        monitors.insert(interval, Arc::downgrade(&monitor));
        monitor
    }

    /// Resolves when a probe is not answered within `interval`.
    pub(crate) async fn unanswered_probe(&self, interval: Duration) {
        loop {
            let probed = tokio::select! {
                biased;
                probed = self.shared_probe(interval) => probed,
                () = self.overdue(interval, Duration::MAX, interval) => None,
            };
            let Some(probed) = probed else { return };
            sleep_until(probed + interval).await;
        }
    }

    async fn shared_probe(&self, interval: Duration) -> Option<Instant> {
        let mut probed = self.probed.lock().await;
        if probed.is_none_or(|at| at.elapsed() >= interval) {
            *probed = self.probe().await.then(Instant::now);
        }
        *probed
    }
}
