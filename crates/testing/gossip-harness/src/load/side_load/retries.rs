//! Loses the responses to some calls, so that the client library retries them. Each call must still take effect exactly once, and
//! a lease must count from the first attempt.
//!
//! The only worker of a run acquires, renews and releases leases. No call can be rejected, unless an earlier attempt took effect
//! and the retry was not recognized, or the client reported that attempt as a definite failure.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use gossip_client::clock::Moment;
use gossip_client::{Client, DRIFT_MARGIN, Error, OpId, Options, Reason, ShardSpec, with_place};
use tokio::time::sleep;

use super::{Context, RETRY_DELAY, Violations, ensure_run, release_nothing};
use crate::faults::proxy::{Link, LinkState, Rule};
use crate::record::events::Event;

const TENANT: &str = "retries";
const RUN: &str = "retried";
/// A shard remembers a limited number of responses. With several shards, a delayed request arrives long before it is forgotten.
const SHARDS: u8 = 8;
/// Long enough not to expire during any fault.
const LEASE: Duration = Duration::from_secs(300);
/// How long responses are lost.
const LOSS: Duration = Duration::from_millis(100);
/// The pause before each call.
const INTERVAL: Duration = Duration::from_millis(150);

struct Worker {
    context: Context,
    client: Client,
    /// The worker's own link to each node.
    links: Vec<(String, Link)>,
    calls: AtomicU64,
}

pub(super) async fn run(context: Context, violations: Violations) -> Result<()> {
    let client = context.client.for_tenant(TENANT);
    let names = context.nodes.iter().map(|node| node.name.clone());
    let links = names.zip(context.open_links().await?).collect();
    let shards = || (0..SHARDS).map(|shard| ShardSpec::new(shard.to_string(), [shard], [shard + 1])).collect();
    while ensure_run(&client, RUN, shards()).await.is_err() {
        sleep(RETRY_DELAY).await;
    }
    let worker = Worker { context, client, links, calls: AtomicU64::new(0) };
    for shard in (0..SHARDS).cycle() {
        if let Err(violation) = worker.use_lease(&shard.to_string()).await {
            violations.add(violation);
            break;
        }
    }
    Ok(())
}

impl Worker {
    async fn use_lease(&self, shard: &str) -> Result<(), String> {
        let acquire =
            |client: Client, op| async move { client.acquire(op, RUN, shard, "retrier", LEASE, Duration::ZERO).await };
        let (grant, requested) = self.until_decided(acquire).await?;
        check_belief("grant", requested, grant.believed_until)?;
        let lease = &grant.lease;
        let (renewal, requested) =
            self.until_decided(|client, op| async move { client.renew(op, RUN, lease, LEASE).await }).await?;
        check_belief("renewal", requested, renewal.believed_until)?;
        self.until_decided(|client, op| async move { client.release(op, RUN, lease).await }).await.map(drop)
    }

    /// Repeats a call as an application would: with a new op id only while every failure was definite. Also returns when the
    /// successful op id was first used.
    async fn until_decided<T, F>(&self, call: impl Fn(Client, OpId) -> F) -> Result<(T, Moment), String>
    where
        F: Future<Output = Result<T, Error>>,
    {
        sleep(INTERVAL).await;
        let mut op = self.client.op_id();
        let mut requested = self.client.now();
        let mut outcome = self.losing_responses(|client| call(client, op)).await;
        let mut all_definite = true;
        loop {
            match outcome {
                Ok(response) => return Ok((response, requested)),
                Err(error) if error.kind() == Reason::LeaseHeld || error.is_lease_lost() => {
                    return Err(format!("S5: a retried call of a shard's only worker was rejected: {error}"));
                }
                Err(error) => all_definite &= error.definite,
            }
            if all_definite {
                op = self.client.op_id();
                requested = self.client.now();
            }
            sleep(RETRY_DELAY).await;
            outcome = call(self.client.clone(), op).await;
        }
    }

    /// Makes a call at the leader, and drops the responses that arrive first. In one of four calls the only retry goes to a
    /// follower, which rejects it. Another one uses the pipeline.
    async fn losing_responses<T, F>(&self, call: impl FnOnce(Client) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let leader = self.client.status().await?.leader;
        let Some((_, link)) = self.links.iter().find(|(node, _)| *node == leader) else {
            return call(self.client.clone()).await;
        };
        // A pinned client does not retry. One that is reused would learn the leader's address, and bypass the link.
        let mut endpoints = vec![link.address().to_string()];
        let mut options = Options::tenant(TENANT);
        let variant = self.calls.fetch_add(1, Ordering::Relaxed) % 4;
        if variant == 1 {
            let followers = self.context.nodes.iter().filter(|node| node.name != leader);
            endpoints.extend(followers.map(|node| node.address.clone()));
            options.retries = 1;
        }
        let client = Client::connect_tls(endpoints, options, self.context.tls.clone()).await?;
        if variant == 2 {
            // A busy client opens its pipeline. These requests are malformed, so they do not enter the log.
            for _ in 0..3 {
                let _ = release_nothing(&client, "").await;
            }
        }
        link.set(Rule { forward: LinkState::Pass, backward: LinkState::Drop });
        let restore = async {
            sleep(LOSS).await;
            link.set(Rule::default());
        };
        let ((outcome, place), ()) = tokio::join!(with_place(call(client)), restore);
        if place.is_some_and(|place| (1..place.index).contains(&place.effect_index)) {
            self.context.events.add(Event::ClientRetried);
        }
        outcome
    }
}

/// The lease may have begun as soon as it was requested, however late the response arrived.
fn check_belief(what: &str, requested: Moment, believed_until: Moment) -> Result<(), String> {
    let excess = believed_until.since(requested).saturating_sub(LEASE.mul_f64(1.0 - DRIFT_MARGIN));
    if excess > Duration::from_millis(1) {
        return Err(format!("S1: after a late response, the client relies on a {what} for {excess:?} too long"));
    }
    Ok(())
}
