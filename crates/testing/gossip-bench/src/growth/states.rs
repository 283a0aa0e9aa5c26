//! Nodes that have much of one thing.

use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt, TryStreamExt, stream};
use gossip_client::{Client, LeaseGuard, ShardSpec};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::gossip::{Gossip, RUN, Setup, shard};
use crate::services::Service;

pub(super) const LEASE: Duration = Duration::from_secs(3_600);
const CONCURRENT_CALLS: usize = 100;

/// Each registered shard is split into this many.
const CHILDREN: usize = 250;
/// One client has this many waiters, which wait for different shards.
const WAITERS_PER_CLIENT: usize = 1_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Dimension {
    /// In one tenant, each with a shard.
    Runs,
    /// Each with a run.
    Tenants,
    /// In one run.
    Shards,
    /// For the leased shards of one run.
    Waiters,
    /// Each holds a lock.
    Clients,
}

impl Dimension {
    pub(super) const ALL: [Dimension; 5] =
        [Dimension::Runs, Dimension::Tenants, Dimension::Shards, Dimension::Waiters, Dimension::Clients];

    pub(super) fn usual(self) -> usize {
        match self {
            Dimension::Runs => 900,
            Dimension::Tenants | Dimension::Waiters => 1_000,
            Dimension::Shards => 10_000,
            Dimension::Clients => 200,
        }
    }
}

/// A node that also has the run [`RUN`], with a free shard.
pub(super) struct Node {
    pub(super) client: Client,
    pub(super) status_page: String,
    pub(super) service: Gossip<false>,
    _waiters: JoinSet<()>,
    _locks: Locks,
}

/// Their node stops after the measurement. A release would then be retried during the following ones.
#[derive(Default)]
struct Locks(Vec<LeaseGuard>);

impl Drop for Locks {
    fn drop(&mut self) {
        self.0.iter().for_each(LeaseGuard::leave_to_expire);
    }
}

impl Node {
    pub(super) async fn start(dimension: Dimension, size: usize) -> Result<Node> {
        let status_page = gossip_programs::free_addresses(1).remove(0);
        let flags = vec!["--http-listen".into(), status_page.as_str().into()];
        let service = Gossip::launch(&Setup { nodes: 1, flags, ..Setup::default() }).await?;
        let client = service.client(service.endpoints())?;
        let mut waiters = JoinSet::new();
        let mut locks = Locks::default();

        match dimension {
            Dimension::Runs => {
                service.create_run(1).await?;
                concurrently(size, async |n| create_run(&client, &format!("r{n}"), vec![shard(0, 0)]).await).await?;
            }
            Dimension::Tenants => {
                service.create_run(1).await?;
                let tenant = |n| client.for_tenant(format!("t{n}"));
                concurrently(size, async |n| create_run(&tenant(n), RUN, vec![shard(0, 0)]).await).await?;
            }
            Dimension::Shards => {
                service.create_run(size / CHILDREN + 1).await?;
                concurrently(size / CHILDREN, async |n| split(&client, n + 1).await).await?;
            }
            Dimension::Waiters => {
                service.create_run(WAITERS_PER_CLIENT + 1).await?;
                waiters = queue_waiters(&service, size).await?;
            }
            Dimension::Clients => {
                service.create_run(1).await?;
                let lock = async |n| Ok(service.client(service.endpoints())?.lock(&format!("l{n}")).await?);
                locks.0 = concurrently(size, lock).await?;
            }
        }
        Ok(Node { client, status_page, service, _waiters: waiters, _locks: locks })
    }
}

async fn concurrently<T>(count: usize, call: impl AsyncFn(usize) -> Result<T>) -> Result<Vec<T>> {
    stream::iter(0..count).map(|number| call(number)).buffer_unordered(CONCURRENT_CALLS).try_collect().await
}

async fn create_run(client: &Client, run: &str, shards: Vec<ShardSpec>) -> Result<()> {
    client.create_run(client.op_id(), run, Vec::new()).await?;
    client.register_shards(client.op_id(), run, shards, true).await?;
    Ok(())
}

async fn split(client: &Client, root: usize) -> Result<()> {
    let grant = client.acquire(client.op_id(), RUN, &format!("s{root}"), "w", LEASE, Duration::ZERO).await?;
    let cuts = (1..CHILDREN).map(|child| format!("{root:06}/{child:03}").into_bytes()).collect();
    client.split_replace(client.op_id(), RUN, &grant.lease, cuts).await?;
    Ok(())
}

/// Returns once the node has queued all of them.
async fn queue_waiters(service: &Gossip<false>, count: usize) -> Result<JoinSet<()>> {
    let acquire = |client: Client, number: usize, wait: Duration| async move {
        client.acquire(client.op_id(), RUN, &format!("s{}", number + 1), "w", LEASE, wait).await
    };
    let holder = service.client(service.endpoints())?;
    concurrently(WAITERS_PER_CLIENT, async |n| Ok(acquire(holder.clone(), n, Duration::ZERO).await?)).await?;

    let mut waiters = JoinSet::new();
    for _ in 0..count / WAITERS_PER_CLIENT {
        let client = service.client(service.endpoints())?;
        for number in 0..WAITERS_PER_CLIENT {
            let client = client.clone();
            waiters.spawn(async move {
                // The node ends a wait after a minute.
                while acquire(client.clone(), number, LEASE).await.is_err() {}
            });
        }
        while holder.status().await?.waiters < waiters.len() as u64 {
            sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(waiters)
}
