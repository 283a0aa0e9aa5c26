//! Claims the next shard of a run, and completes the run after the last one.

use std::time::Duration;

use gossip_proto::errors::Again;
use tokio::time::{Instant, sleep};

use super::{LeaseGuard, LeaseOptions, Request};
use crate::client::Client;
use crate::error::Error;
use crate::reason::Reason;
use crate::types::Consistency;

/// How long a claim queues before we check the run again. The worker that should complete the run may have died.
const QUEUE_TIME: Duration = Duration::from_secs(20);

/// How long to wait for an unresponsive cluster.
const LONGEST_OUTAGE: Duration = Duration::from_secs(10 * 60);

/// The retry delay during an outage.
const PAUSE: Duration = Duration::from_secs(1);

impl LeaseGuard {
    /// Waits for a free shard of the run and claims it. Returns `None` once the run has ended. If all shards are
    /// finished, it completes the run. Must be called inside a tokio runtime.
    ///
    /// It keeps waiting while all remaining shards are leased or parked. During a cluster outage, it retries
    /// for ten minutes. It ignores [`LeaseOptions::wait`]. If credentials that worked before are rejected, it
    /// retries for one lease duration.
    ///
    /// # Errors
    /// `RUN_NOT_FOUND`, `RUN_NOT_STARTED`, `INVALID_ARGUMENT`, or the last error of a longer outage.
    ///
    /// # Cancellation
    /// As for [`LeaseGuard::acquire`].
    pub async fn next(
        client: &Client,
        run: &str,
        worker: &str,
        options: LeaseOptions,
    ) -> Result<Option<LeaseGuard>, Error> {
        let mut outage: Option<Instant> = None;
        let mut wait = Duration::ZERO;

        loop {
            let failing_since = outage.unwrap_or_else(Instant::now);
            let retry_for = LONGEST_OUTAGE.saturating_sub(failing_since.elapsed());
            let request = Request { retry_for, ..Request::claim(run, worker, LeaseOptions { wait, ..options }) };
            let claimed = match LeaseGuard::obtain(client, request).await.map_err(Error::from) {
                Ok(guard) => Ok(Some(guard)),
                Err(error) if error.kind() == Reason::NoShardFree => finished(client, run).await.map(|()| None),
                Err(error) => Err(error),
            };

            let error = match claimed {
                Ok(Some(guard)) => return Ok(Some(guard)),
                Ok(None) => {
                    outage = None;
                    wait = QUEUE_TIME;
                    continue;
                }
                Err(error) => error,
            };

            match error.kind() {
                Reason::RunEnded => return Ok(None),
                // The lease was granted during an outage, and has expired since.
                _ if error.is_lease_lost() && error.kind() != Reason::RunNotFound => {}
                // Credentials that worked before may be about to be renewed.
                Reason::Unauthenticated
                    if client.pool().has_succeeded()
                        && outage.get_or_insert_with(Instant::now).elapsed() < options.lease =>
                {
                    sleep(PAUSE).await;
                }
                _ if error.again() == Again::No => return Err(error),
                _ if outage.get_or_insert(failing_since).elapsed() < LONGEST_OUTAGE => sleep(PAUSE).await,
                _ => return Err(error),
            }
        }
    }
}

/// Completes the run if all its shards are finished. Returns `RUN_ENDED` if the run has ended.
async fn finished(client: &Client, run: &str) -> Result<(), Error> {
    let counts = client.get_run(run, Consistency::Linearizable).await?.value.counts;
    if counts.active + counts.parked > 0 {
        return Ok(());
    }
    client.complete_run(client.op_id(), run).await?;
    Err(Error::own("RUN_ENDED", true, "this worker completed the run"))
}
