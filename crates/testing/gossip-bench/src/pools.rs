//! How fast a pool balances, and how many items it moves. The workers use `Client::work_pool`,
//! each on its own connection to three real nodes. An item is owned while a worker's callback for it runs.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use futures::FutureExt;
use gossip_client::{Error, Item, PoolOptions};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::sleep;

use crate::gossip::Gossip;
use crate::services::Service;

/// The number of items, and the successive numbers of workers.
const SCENARIOS: [(usize, &[usize]); 2] = [(64, &[1, 8, 3]), (10_000, &[100, 110, 90])];

/// Balanced shares must stay for this long. Later moves would otherwise go uncounted.
const STABLE: Duration = Duration::from_secs(3);

const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) async fn print() -> Result<()> {
    println!("Pools: the time until shares are equal within one");
    println!(
        "  {:>6} {:>10} {:>8} {:>6} {:>8} {:>19}",
        "items", "workers", "seconds", "moves", "minimum", "longest unowned, s"
    );
    for (items, steps) in SCENARIOS {
        LocalSet::new().run_until(scenario(items, steps)).await?;
    }
    println!();
    Ok(())
}

#[derive(Debug, Default)]
struct Owners {
    /// Each item's owner, or since when it has had none. An item is absent until its first owner starts.
    items: HashMap<Vec<u8>, Result<usize, Instant>>,
    overlaps: usize,
    moves: usize,
    longest_unowned: Duration,
    changed: Option<Instant>,
}

impl Owners {
    fn set(&mut self, item: &Item, owner: Option<usize>) {
        let now = Instant::now();
        self.changed = Some(now);
        match (self.items.insert(item.bytes().to_vec(), owner.ok_or(now)), owner) {
            (Some(Ok(_)), Some(_)) => self.overlaps += 1,
            (Some(Err(since)), Some(_)) => {
                self.moves += 1;
                self.longest_unowned = self.longest_unowned.max(now - since);
            }
            _ => {}
        }
    }

    /// The number of items of each of the first `workers` workers.
    fn shares(&self, workers: usize) -> Vec<usize> {
        let mut shares = vec![0; workers];
        self.items.values().flatten().filter(|owner| **owner < workers).for_each(|owner| shares[*owner] += 1);
        shares
    }
}

/// The fewest moves from these shares to equal ones. Items of other workers must all move.
fn minimum_moves(items: usize, shares: &[usize]) -> usize {
    let (level, larger) = (items / shares.len(), items % shares.len());
    let kept: usize = shares.iter().map(|share| level.min(*share)).sum();
    items - kept - larger.min(shares.iter().filter(|share| **share > level).count())
}

/// Dropping the sender stops the worker.
type Worker = (oneshot::Sender<()>, JoinHandle<Result<(), Error>>);

async fn scenario(items: usize, steps: &[usize]) -> Result<()> {
    let cluster = Gossip::<false>::start(1).await?;
    let client = cluster.client(cluster.endpoints())?;
    let names = (0..items).map(|number| format!("feed-{number}").into_bytes()).collect();
    client.create_pool(client.op_id(), "feeds", Vec::new(), names).await?;
    let owners = Rc::new(RefCell::new(Owners::default()));
    let mut workers: Vec<Worker> = Vec::new();
    for &count in steps {
        let before = workers.len();
        let minimum = if before == 0 { 0 } else { minimum_moves(items, &owners.borrow().shares(count)) };
        owners.replace_with(|old| Owners { items: std::mem::take(&mut old.items), ..Owners::default() });
        let started = Instant::now();
        let leaving: Vec<_> = workers.drain(count.min(before)..).map(|(_, task)| task).collect();
        for number in before..count {
            workers.push(start(&cluster, number, Rc::clone(&owners))?);
        }
        let seconds = (balanced(&owners, items, count).await? - started).as_secs_f64();
        for task in leaving {
            task.await??;
        }
        let Owners { moves, longest_unowned, .. } = &*owners.borrow();
        let (change, unowned) = (format!("{before} to {count}"), longest_unowned.as_secs_f64());
        println!("  {items:6} {change:>10} {seconds:8.1} {moves:6} {minimum:8} {unowned:19.2}");
    }
    Ok(())
}

fn start(cluster: &Gossip<false>, number: usize, owners: Rc<RefCell<Owners>>) -> Result<Worker> {
    let client = cluster.client(cluster.endpoints())?;
    let (stop, stopped) = oneshot::channel();
    let task = spawn_local(async move {
        let each = async |item: Item| {
            owners.borrow_mut().set(&item, Some(number));
            item.stopping().await;
            owners.borrow_mut().set(&item, None);
            // A failed save shows as a late or repeated move.
            let _ = item.save("cursor").await;
        };
        client.work_pool("feeds", &format!("w{number}"), PoolOptions::default(), stopped.map(drop), each).await
    });
    Ok((stop, task))
}

/// Returns the time of the last change before the shares became equal and stable.
async fn balanced(owners: &RefCell<Owners>, items: usize, workers: usize) -> Result<Instant> {
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        sleep(Duration::from_millis(100)).await;
        let owners = owners.borrow();
        ensure!(owners.overlaps == 0, "an item had two owners at once");
        let stable_since = owners.changed.filter(|changed| changed.elapsed() > STABLE);
        if let Some(changed) = stable_since.filter(|_| minimum_moves(items, &owners.shares(workers)) == 0) {
            return Ok(changed);
        }
    }
    bail!("{items} items on {workers} workers did not balance within {TIMEOUT:?}")
}

#[cfg(test)]
mod tests {
    use super::minimum_moves;

    #[test]
    fn only_equal_and_complete_shares_need_no_move() {
        assert_eq!(minimum_moves(64, &[64, 0, 0, 0, 0, 0, 0, 0]), 56);
        assert_eq!(minimum_moves(64, &[8, 8, 8]), 40);
        assert_eq!([[21, 22, 21], [21, 21, 21], [23, 21, 20]].map(|shares| minimum_moves(64, &shares)), [0, 1, 1]);
    }
}
