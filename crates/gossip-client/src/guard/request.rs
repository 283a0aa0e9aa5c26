//! The request for a guard's lease.

use std::time::Duration;

use gossip_proto::v1;

use super::LeaseOptions;
use crate::call::flow::Class;
use crate::call::retry::{ExtraRetries, Kind};
use crate::client::Client;
use crate::error::Error;
use crate::values::convert::millis;
use crate::values::opid::OpId;
use crate::values::types::Grant;

/// The call that grants the lease.
#[derive(Debug)]
pub(crate) enum Source {
    Acquire { shard: String, worker: String },
    Claim { worker: String },
    Lock { name: String, worker: String, total_wait: Duration },
    Granted(Grant),
}

pub(crate) struct Request {
    pub(crate) run: String,
    pub(crate) source: Source,
    pub(crate) options: LeaseOptions,
    /// The duration of the first lease.
    pub(crate) first: Duration,
    pub(crate) retries: ExtraRetries,
}

/// Why a request did not result in a guard.
#[derive(Debug)]
pub(crate) enum NoGuard {
    NotGranted(Error),
    /// The lease was granted, but could not be renewed in time.
    NotRenewed(Error),
}

impl From<NoGuard> for Error {
    fn from(failure: NoGuard) -> Error {
        match failure {
            NoGuard::NotGranted(error) => error,
            NoGuard::NotRenewed(error) => error.indefinite_if(true),
        }
    }
}

impl Request {
    pub(crate) fn new(run: &str, source: Source, options: LeaseOptions) -> Self {
        Request { run: run.into(), source, options, first: options.lease, retries: ExtraRetries::NONE }
    }

    pub(crate) fn claim(run: &str, worker: &str, options: LeaseOptions) -> Self {
        Request::new(run, Source::Claim { worker: worker.into() }, options)
    }

    /// The client that sends this request.
    pub(super) fn sender(&self, client: &Client) -> Client {
        let retries = self.retries.clone();
        match &self.source {
            _ if self.options.wait.is_zero() => client.managed(Class::Request, retries),
            Source::Acquire { shard: name, .. } | Source::Lock { name, .. } => {
                client.waiting_for((&self.run, name), retries)
            }
            Source::Claim { .. } | Source::Granted(_) => client.waiting_for(&self.run, retries),
        }
    }

    pub(super) async fn send(&self, client: &Client, op: OpId, wait: Duration) -> Result<Grant, Error> {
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
                client.grant(op, self.first, client.unary_waiting(Kind::Mutation, wait, request).await?)
            }
            Source::Granted(grant) => Ok(grant.clone()),
        }
    }
}
