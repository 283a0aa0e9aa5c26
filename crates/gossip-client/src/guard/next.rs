//! Claims the next shard of a run, and completes the run after the last one.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{LeaseGuard, LeaseOptions, NoGuard, Request};
use crate::call::flow::Class;
use crate::call::retry::ExtraRetries;
use crate::client::Client;
use crate::error::Error;
use crate::reason::Reason;
use crate::values::types::Consistency;

/// How long a claim queues before we check the run again. The worker that should complete the run may have died.
const QUEUE_TIME: Duration = Duration::from_secs(20);

/// How long to wait for an unresponsive cluster.
const LONGEST_OUTAGE: Duration = Duration::from_secs(10 * 60);

/// The pause after a lease that could not be renewed, although it has not ended.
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
        let mut wait = Duration::ZERO;
        let mut last_served = Instant::now();
        let mut may_have_effect = false;

        loop {
            let outage_limit = LONGEST_OUTAGE.saturating_sub(last_served.elapsed());
            let shared = client.shared().clone();
            let retries = ExtraRetries::NONE
                .transient_while(move |elapsed| elapsed < outage_limit)
                .credentials_while(move |elapsed| shared.has_succeeded() && elapsed < options.lease);
            let claim = Request::claim(run, worker, LeaseOptions { wait, ..options });

            let error = match LeaseGuard::obtain(client, Request { retries: retries.clone(), ..claim }).await {
                Ok(guard) => return Ok(Some(guard)),
                // The lease was granted just before an outage, or has expired since. The next claim reports other causes.
                Err(NoGuard::NotRenewed(error)) if !outage_limit.is_zero() => {
                    may_have_effect = true;
                    if !error.is_lease_lost() {
                        sleep(PAUSE).await;
                    }
                    continue;
                }
                Err(failure) => Error::from(failure),
            };
            may_have_effect |= !error.definite;

            let outcome = match error.kind() {
                Reason::NoShardFree => finished(client, run, retries).await,
                _ => Err(error),
            };
            match outcome {
                Ok(()) => {
                    wait = QUEUE_TIME;
                    last_served = Instant::now();
                }
                Err(error) if error.kind() == Reason::RunEnded => return Ok(None),
                Err(error) => return Err(error.indefinite_if(may_have_effect)),
            }
        }
    }
}

/// Completes the run if all its shards are finished. Returns `RUN_ENDED` if the run has ended.
async fn finished(client: &Client, run: &str, retries: ExtraRetries) -> Result<(), Error> {
    let reader = client.managed(Class::Read, retries.clone());
    let counts = reader.get_run(run, Consistency::Linearizable).await?.value.counts;
    if counts.active + counts.parked > 0 {
        return Ok(());
    }
    client.managed(Class::Request, retries).complete_run(client.op_id(), run).await?;
    Err(Error::own("RUN_ENDED", true, "this worker completed the run"))
}
