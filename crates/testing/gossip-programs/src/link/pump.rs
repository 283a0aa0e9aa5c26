//! One direction of one connection.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::{Either, select};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Duration, Instant, sleep, sleep_until};

use super::{Bandwidth, Counters, LinkState, Rule};

const CHUNK: usize = 16 * 1024;
/// The number of chunks that a slow direction buffers before it applies backpressure.
const QUEUE: usize = 256;

/// Whether a connection has lost bytes, and so must be reset.
#[derive(Debug, Default)]
pub(super) struct DataLoss(AtomicBool);

impl DataLoss {
    fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Resolves when the connection must be reset: it has lost bytes, and the link has been restored.
    pub(super) async fn must_reset(&self, mut rule: watch::Receiver<Rule>) {
        loop {
            let now = *rule.borrow_and_update();
            if self.0.load(Ordering::Relaxed) && !now.forward.blocks() && !now.backward.blocks() {
                return;
            }
            if rule.changed().await.is_err() {
                return;
            }
        }
    }
}

struct Chunk {
    due: Instant,
    bytes: Vec<u8>,
}

/// How one direction of a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// The sender closed this direction, and all buffered data was delivered. The other direction continues.
    Closed,
    /// A fault or an error ended both directions.
    Broken,
}

/// Copies bytes from `from` to `to` under the current rule, until a side closes or the connection is reset.
pub(super) async fn pump(
    from: OwnedReadHalf,
    to: OwnedWriteHalf,
    rule: watch::Receiver<Rule>,
    direction: impl Fn(Rule) -> LinkState,
    bandwidth: &Bandwidth,
    data_loss: &DataLoss,
    counters: &Counters,
) -> Ended {
    let (queue, arriving) = mpsc::channel(QUEUE);
    let direction = &direction;
    let reading = pin!(reading(from, queue, rule.clone(), direction, bandwidth, data_loss, counters));
    let writing = pin!(writing(arriving, to, rule, direction, counters));

    match select(reading, writing).await {
        Either::Left((Ended::Closed, writing)) => writing.await,
        Either::Left((Ended::Broken, _)) => Ended::Broken,
        Either::Right((ended, _)) => ended,
    }
}

/// Queues the bytes that the link's state lets through, each chunk with the time at which it is due.
async fn reading(
    mut from: OwnedReadHalf,
    queue: mpsc::Sender<Chunk>,
    mut rule: watch::Receiver<Rule>,
    direction: impl Fn(Rule) -> LinkState,
    bandwidth: &Bandwidth,
    data_loss: &DataLoss,
    counters: &Counters,
) -> Ended {
    let mut buffer = vec![0; CHUNK];
    // The bytes before a cut are counted from the start of the fault.
    let mut budget = None;

    loop {
        let packet_size = bandwidth.packet_size().min(CHUNK);
        let n = match from.read(&mut buffer[..packet_size]).await {
            Ok(0) => {
                // A cut link also delays the close until the link is restored.
                // Then the queue is delivered and the writer ends.
                let _ = rule.wait_for(|rule| direction(*rule) != LinkState::Drop).await;
                return Ended::Closed;
            }
            Err(_) => return Ended::Broken,
            Ok(n) => n,
        };
        if bandwidth.carry(n).await {
            Counters::add(&counters.slowed, n);
        }

        let now = direction(*rule.borrow());
        if !matches!(now, LinkState::Tear { .. }) {
            budget = None;
        }
        let (due, n, torn) = match now {
            LinkState::Pass | LinkState::Hold | LinkState::Throttle(_) => (Instant::now(), n, false),
            LinkState::Delay(by) => {
                Counters::add(&counters.slowed, n);
                (Instant::now() + by, n, false)
            }
            LinkState::Drop => {
                Counters::add(&counters.dropped, n);
                data_loss.set();
                continue;
            }
            LinkState::Tear { after } => {
                let left = budget.get_or_insert(after);
                let pass = (*left).min(n as u64);
                *left -= pass;
                (Instant::now(), pass as usize, pass < n as u64)
            }
        };

        if n > 0 && queue.send(Chunk { due, bytes: buffer[..n].to_vec() }).await.is_err() {
            return Ended::Broken;
        }
        if torn {
            Counters::add(&counters.torn, 1);
            // The last bytes are still being delivered.
            sleep(Duration::from_millis(2)).await;
            return Ended::Broken;
        }
    }
}

async fn writing(
    mut arriving: mpsc::Receiver<Chunk>,
    mut to: OwnedWriteHalf,
    mut rule: watch::Receiver<Rule>,
    direction: impl Fn(Rule) -> LinkState,
    counters: &Counters,
) -> Ended {
    while let Some(Chunk { due, bytes }) = arriving.recv().await {
        if due > Instant::now() {
            sleep_until(due).await;
        }

        // An error means that the link was dropped, which ends the connection.
        let _ = rule.wait_for(|rule| direction(*rule) != LinkState::Hold).await;

        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let now = direction(*rule.borrow());
            let part = match now {
                LinkState::Throttle(rate) => {
                    // Each chunk holds the bytes for 1/50 of a second.
                    let part = rest.len().min((rate / 50).max(1) as usize);
                    Counters::add(&counters.slowed, part);
                    sleep(Duration::from_secs_f64(part as f64 / rate.max(1) as f64)).await;
                    part
                }
                _ => rest.len(),
            };

            if to.write_all(&rest[..part]).await.is_err() {
                return Ended::Broken;
            }
            Counters::add(&counters.passed, part);
            rest = &rest[part..];
        }
    }

    // Close only this direction: a client that has finished sending may still wait for the response.
    if to.shutdown().await.is_err() { Ended::Broken } else { Ended::Closed }
}

/// Keeps a connection open without answering, until the link is restored or the caller gives up.
pub(super) async fn swallow(mut near: TcpStream, rule: &mut watch::Receiver<Rule>, counters: &Counters) {
    let mut buffer = vec![0; CHUNK];
    loop {
        tokio::select! {
            read = near.read(&mut buffer) => match read {
                Ok(0) | Err(_) => return,
                Ok(n) => Counters::add(&counters.dropped, n),
            },
            changed = rule.changed() => {
                if changed.is_err() || !rule.borrow_and_update().forward.blocks() {
                    return;
                }
            }
        }
    }
}
