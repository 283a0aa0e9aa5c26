//! The request for a guard's lease.

use std::time::Duration;

use gossip_proto::v1;

use super::LeaseOptions;
use crate::client::Client;
use crate::clock::without_margin;
use crate::convert::millis;
use crate::error::{DEADLINE, Error};
use crate::opid::OpId;
use crate::types::Grant;

/// A longer wait would overflow a deadline.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_secs(u32::MAX as u64);

/// The call that grants the lease.
#[derive(Debug)]
pub(crate) enum Source {
    Acquire { shard: String, worker: String },
    Claim { worker: String },
    Lock { name: String, worker: String, total_wait: Duration },
    Granted(Grant),
}

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) run: String,
    pub(crate) source: Source,
    pub(crate) options: LeaseOptions,
    /// The duration of the first lease.
    pub(crate) first: Duration,
    /// How long to repeat the call, with the same op id, after transient errors.
    pub(crate) retry_for: Duration,
}

/// Why a request did not result in a guard.
#[derive(Debug)]
pub(crate) enum NoGuard {
    NotGranted(Error),
    /// The lease was granted, but could not be renewed in time.
    NotRenewed(Error),
}

impl NoGuard {
    /// The error for a lease of which no more than the notice period was left.
    pub(super) fn too_short(lease: Duration, notice: Duration, drift_margin: f64) -> Self {
        if without_margin(lease, drift_margin) <= notice {
            let message = format!("notice: {notice:?} and the drift margin leave nothing of a lease of {lease:?}");
            return NoGuard::NotGranted(Error::own("INVALID_ARGUMENT", true, message));
        }
        let message = format!("the cluster responded too slowly for a lease of {lease:?}");
        NoGuard::NotRenewed(Error::own(DEADLINE, true, message))
    }
}

impl From<NoGuard> for Error {
    fn from((NoGuard::NotGranted(error) | NoGuard::NotRenewed(error)): NoGuard) -> Error {
        error
    }
}

impl Request {
    pub(crate) fn new(run: &str, source: Source, options: LeaseOptions) -> Self {
        Request { run: run.into(), source, options, first: options.lease, retry_for: Duration::ZERO }
    }

    pub(crate) fn claim(run: &str, worker: &str, options: LeaseOptions) -> Self {
        Request::new(run, Source::Claim { worker: worker.into() }, options)
    }

    pub(super) async fn send(&self, client: &Client, op: OpId, wait: Duration) -> Result<Grant, Error> {
        let wait = wait.min(LONGEST_WAIT);
        match &self.source {
            Source::Acquire { shard, worker } => client.acquire(op, &self.run, shard, worker, self.first, wait).await,
            Source::Claim { worker } => client.claim(op, &self.run, worker, self.first, wait).await,
            Source::Lock { name, worker, total_wait } => {
                let request = v1::LockRequest {
                    tenant: client.tenant(),
                    name: name.as_str().into(),
                    op_id: op.to_string(),
                    worker: worker.clone(),
                    lease_ms: millis(self.first),
                    wait_ms: millis(*total_wait),
                    waited_ms: 0,
                };
                client.grant(op, self.first, client.send_and_wait(wait, request).await?)
            }
            Source::Granted(grant) => Ok(grant.clone()),
        }
    }
}
