//! Clients that take many leases at evenly spread times, and keep them.

use std::time::Duration;

use anyhow::{Result, bail};
use gossip_client::clock::{Clock, Moment};
use gossip_client::{Client, LeaseGuard, LeaseOptions, Options};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

use crate::etcd::{Etcd, KeepAlive};
use crate::gossip::{Gossip, RUN};
use crate::services::Service;

pub(super) const LEASES: usize = 10_000;
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
const LEASE: Duration = RENEWAL_INTERVAL.saturating_mul(3);
const CLIENTS: u32 = 10;

/// Each task ends only if it fails.
pub(super) type Tasks = JoinSet<Result<!>>;

/// A service whose clients can hold leases.
pub(super) trait Holders: Service {
    type Holder;

    async fn holder(&self, endpoint: &str, number: u32, tasks: &mut Tasks) -> Result<Self::Holder>;

    /// Starts a task that takes lease `number` and renews it.
    fn hold(holder: &Self::Holder, number: usize, tasks: &mut Tasks);
}

/// Takes all leases in one renewal interval.
pub(super) async fn start<S: Holders>(service: &S) -> Result<Tasks> {
    let leader = service.leader().await?;
    let mut tasks = Tasks::new();
    let mut holders = Vec::new();
    for number in 0..CLIENTS {
        holders.push(service.holder(&leader, number, &mut tasks).await?);
    }
    let mut ticks = interval(RENEWAL_INTERVAL / LEASES as u32);
    for (number, holder) in (0..LEASES).zip(holders.iter().cycle()) {
        ticks.tick().await;
        S::hold(holder, number, &mut tasks);
    }
    // The last grants must not be measured.
    sleep(Duration::from_secs(1)).await;
    Ok(tasks)
}

/// The clock of a machine that booted at another time. With one clock, all clients would renew at the same moments.
#[derive(Debug)]
struct OffsetClock(Duration);

impl Clock for OffsetClock {
    fn now(&self) -> Moment {
        Moment::now().after(self.0)
    }
}

impl Holders for Gossip<false> {
    type Holder = Client;

    async fn holder(&self, endpoint: &str, number: u32, _: &mut Tasks) -> Result<Client> {
        let clock = OffsetClock(Duration::from_millis(197) * number);
        Ok(Client::lazy_tls(vec![endpoint.to_owned()], Options::default().clock(clock), None)?)
    }

    fn hold(client: &Client, number: usize, tasks: &mut Tasks) {
        let client = client.clone();
        tasks.spawn(async move {
            let shard = format!("s{number}");
            let guard = Expiring(LeaseGuard::acquire(&client, RUN, &shard, "w", LeaseOptions::lease(LEASE)).await?);
            bail!("{shard}: {}", guard.0.lost().await)
        });
    }
}

/// Its cluster stops after the measurement. A release would then be retried during the following ones.
struct Expiring(LeaseGuard);

impl Drop for Expiring {
    fn drop(&mut self) {
        self.0.leave_to_expire();
    }
}

impl Holders for Etcd {
    type Holder = KeepAlive;

    async fn holder(&self, endpoint: &str, _: u32, tasks: &mut Tasks) -> Result<KeepAlive> {
        let (stream, responses) = KeepAlive::open(self.connect(endpoint).await?);
        tasks.spawn(responses);
        Ok(stream)
    }

    fn hold(stream: &KeepAlive, _: usize, tasks: &mut Tasks) {
        tasks.spawn(stream.clone().hold(LEASE, RENEWAL_INTERVAL));
    }
}
