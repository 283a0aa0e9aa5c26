//! The connection to one address, and how to find out whether it still works.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Request;
use tonic::transport::Channel;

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
    /// When the last ping was answered. It is locked during a ping, so that all calls share one.
    pinged: Mutex<Option<Instant>>,
    /// The monitor for each interval that a call uses.
    monitors: std::sync::Mutex<BTreeMap<Duration, Weak<Monitor>>>,
    pub(crate) last_commit: LastCommit,
}

/// A task that pings a connection for all calls that wait on it, and ends with the last of them. If each call woke up
/// for each ping, thousands of waiters would occupy the client's thread.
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
            pinged: Mutex::default(),
            monitors: std::sync::Mutex::default(),
            last_commit: LastCommit::default(),
        }
    }

    /// Prepares a new connection to replace `old`. Its requests may queue on the link behind those of that one.
    pub(crate) fn replacing(self, old: &Connection) -> Self {
        self.pipeline.inherit(&old.pipeline);
        Connection { last_commit: old.last_commit.clone(), ..self }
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
    pub(crate) async fn ping(&self) -> bool {
        let response = Box::pin(bytes_codec::call(self.channel.clone(), HEALTH_CHECK, Request::new(Vec::new()))).await;
        // Only a failure of the transport has a source.
        response.err().is_none_or(|status| status.source().is_none())
    }

    /// Sends a ping each `interval`, and resolves when one is not answered within that time.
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
            connection.unanswered_ping(interval).await;
            report.send_replace(true);
        });

        let monitor = Arc::new(Monitor { is_silent, _task: task });
        monitors.retain(|_, other| other.strong_count() > 0);
        monitors.insert(interval, Arc::downgrade(&monitor));
        monitor
    }

    /// Resolves when a ping is not answered within `interval`.
    pub(crate) async fn unanswered_ping(&self, interval: Duration) {
        loop {
            let pinged = tokio::select! {
                biased;
                pinged = self.shared_ping(interval) => pinged,
                () = self.overdue(interval, Duration::MAX, interval) => None,
            };
            let Some(pinged) = pinged else { return };
            sleep_until(pinged + interval).await;
        }
    }

    async fn shared_ping(&self, interval: Duration) -> Option<Instant> {
        let mut pinged = self.pinged.lock().await;
        if pinged.is_none_or(|at| at.elapsed() >= interval) {
            *pinged = self.ping().await.then(Instant::now);
        }
        *pinged
    }
}
