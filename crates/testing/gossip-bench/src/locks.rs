//! Handoffs of one lock among contenders, on three real nodes, compared with etcd's lock.
//!
//! Each contender has its own connection to the leader. It releases the lock at once, and queues again.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use gossip_client::LeaseGuard;

use crate::etcd::{self, Etcd};
use crate::gossip::Gossip;
use crate::services::Service;
use crate::statistics::median;

const CONTENDERS: usize = 16;

const NAME: &str = "bench";

pub(crate) async fn print(time: Duration, rounds: u64, with_etcd: bool) -> Result<()> {
    println!("Lock handoffs among {CONTENDERS} contenders (median of {rounds})");
    let gossip = Gossip::<false>::start(1).await?;
    let etcd = if with_etcd && Etcd::is_installed() { Some(Etcd::start(1).await?) } else { None };
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let lock = async |client: &gossip_client::Client| Ok(client.lock(NAME).await?);
        let unlock = async |_: &gossip_client::Client, guard: LeaseGuard| Ok(guard.release().await?);
        ours.push(rate(&connections(&gossip).await?, time, lock, unlock).await?);
        if let Some(etcd) = &etcd {
            let sessions = try_join_all(connections(etcd).await?.into_iter().map(etcd::Session::open)).await?;
            let lock = async |session: &etcd::Session| session.lock(NAME).await;
            theirs.push(rate(&sessions, time, lock, etcd::Session::unlock).await?);
        }
    }
    let ours = median(&ours);
    println!("  {:10} {ours:8.0} a second", Gossip::<false>::NAME);
    if etcd.is_some() {
        let theirs = median(&theirs);
        println!("  {:10} {theirs:8.0} a second; ours is {:.2} times that", Etcd::NAME, ours / theirs);
    } else if with_etcd {
        println!("  {:10} skipped (not installed)", Etcd::NAME);
    }
    println!();
    Ok(())
}

async fn connections<S: Service>(service: &S) -> Result<Vec<S::Connection>> {
    let leader = service.leader().await?;
    try_join_all((0..CONTENDERS).map(|_| service.connect(&leader))).await
}

/// Counts only grants to another contender than the last holder.
async fn rate<C, G>(
    contenders: &[C],
    time: Duration,
    lock: impl AsyncFn(&C) -> Result<G>,
    unlock: impl AsyncFn(&C, G) -> Result<()>,
) -> Result<f64> {
    let started = Instant::now();
    let (handoffs, holder, is_held) = (Cell::new(0_u32), Cell::new(None), Cell::new(false));
    let contend = async |(number, contender): (usize, &C)| {
        while started.elapsed() < time {
            let guard = lock(contender).await?;
            ensure!(!is_held.replace(true), "two contenders hold the lock");
            handoffs.set(handoffs.get() + u32::from(holder.replace(Some(number)) != Some(number)));
            // Lets the other contenders see their responses.
            tokio::task::yield_now().await;
            is_held.set(false);
            unlock(contender, guard).await?;
        }
        Ok(())
    };
    try_join_all(contenders.iter().enumerate().map(contend)).await?;
    Ok(f64::from(handoffs.get()) / started.elapsed().as_secs_f64())
}
