//! The connection to one address, and how to find out whether it still works.

use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::bytes_codec;
use crate::pipeline::Pipeline;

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
    has_responded: AtomicBool,
}

impl Connection {
    pub(crate) fn new(address: &str, channel: Channel) -> Self {
        Connection {
            address: address.into(),
            channel,
            pipeline: Pipeline::new(Handle::current()),
            probed: Mutex::default(),
            has_responded: AtomicBool::new(false),
        }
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

    /// Whether a node responds, even with an error.
    pub(crate) async fn probe(&self) -> bool {
        let response = Box::pin(bytes_codec::call(self.channel.clone(), HEALTH_CHECK, Request::new(Vec::new()))).await;
        self.note_outcome(&response)
    }

    /// Sends a probe each `interval`, and resolves when one is not answered within that time.
    ///
    /// A watch or a queued call may rightly get no response for minutes. A paused node would hold it until the keepalive closes
    /// the connection. That timeout must be long, because it fails all calls, even those that are merely slow.
    pub(crate) async fn silence(&self, interval: Duration) {
        sleep(interval).await;
        while let Ok(Some(probed)) = timeout(interval, self.shared_probe(interval)).await {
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
