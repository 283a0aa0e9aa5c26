//! A TCP proxy for one directed link. It can drop, cut, delay and throttle traffic, and counts the effects.
//! With a target that changes, it also stands for a load balancer or a DNS name.
//!
//! The proxy runs in user space, so it needs no privileges. A TCP stream cannot continue after losing bytes,
//! so such a connection is reset when the link is restored, as if it had timed out.

mod bandwidth;
mod callers;
mod pump;

use std::io;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::{Either, select};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, watch};
use tokio::task::{JoinHandle, JoinSet};

use self::bandwidth::Bandwidth;
pub use self::callers::Callers;
use self::pump::{DataLoss, Ended, pump, swallow};

/// Runs all links, and nothing else.
///
/// One busy task can delay all I/O of its runtime. The nodes cannot distinguish that delay
/// from a partition.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(2).thread_name("links").enable_all().build());

/// The fault in one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkState {
    /// Bytes are forwarded normally.
    #[default]
    Pass,
    /// Bytes are dropped.
    Drop,
    /// Each connection passes this many more bytes and is then reset. New connections hang.
    Tear {
        /// The number of bytes forwarded before the reset.
        after: u64,
    },
    /// Bytes wait until the state changes, and none is lost.
    Hold,
    /// Bytes arrive late, in order.
    Delay(Duration),
    /// Throughput is limited to this many bytes per second.
    Throttle(u64),
}

impl LinkState {
    /// Whether a new connection is accepted and never answered.
    fn blocks(self) -> bool {
        matches!(self, LinkState::Drop | LinkState::Tear { .. })
    }
}

/// The state of a link. `forward` is the direction from the connecting side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// The direction from the connecting side to the listening side.
    pub forward: LinkState,
    /// The direction from the listening side to the connecting side.
    pub backward: LinkState,
}

impl Rule {
    /// The same fault in both directions.
    pub fn both(way: LinkState) -> Self {
        Rule { forward: way, backward: way }
    }
}

/// The traffic and fault counts of a link.
#[derive(Debug, Default)]
pub struct Counters {
    /// Connections accepted.
    pub connections: AtomicU64,
    /// Bytes that arrived, both ways.
    pub passed: AtomicU64,
    /// Bytes that were dropped.
    pub dropped: AtomicU64,
    /// Bytes that arrived late or slowly.
    pub slowed: AtomicU64,
    /// Connections reset by a fault.
    pub torn: AtomicU64,
    /// Connections accepted and never answered.
    pub hung: AtomicU64,
}

impl Counters {
    fn add(counter: &AtomicU64, by: usize) {
        counter.fetch_add(by as u64, Ordering::Relaxed);
    }

    /// Counts the effects of faults on this link. Any number above zero shows that a fault took effect.
    pub fn effects(&self) -> u64 {
        [&self.dropped, &self.slowed, &self.torn, &self.hung].iter().map(|c| c.load(Ordering::Relaxed)).sum()
    }
}

/// What the connections of a link share.
#[derive(Debug, Default)]
struct Shared {
    target: watch::Sender<Option<String>>,
    /// The callers whose connections hang.
    hung: watch::Sender<Callers>,
    counters: Counters,
    forward: Bandwidth,
    backward: Bandwidth,
    close: Notify,
}

/// A listening proxy. Dropping it closes its port and every connection.
#[derive(Debug)]
pub struct Link {
    address: SocketAddr,
    rule: watch::Sender<Rule>,
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
}

impl Link {
    /// Listens on a free loopback port for connections to `target`.
    ///
    /// # Errors
    /// No port can be bound, or the runtime cannot start.
    pub async fn open(target: impl ToString) -> io::Result<Link> {
        let link = Link::without_target().await?;
        link.point_at(target);
        Ok(link)
    }

    /// A link that closes each connection until it gets a target.
    ///
    /// # Errors
    /// As for [`Link::open`].
    pub async fn without_target() -> io::Result<Link> {
        let runtime = RUNTIME.as_ref().map_err(io::Error::other)?;
        // A socket belongs to the runtime that opens it.
        let listener = runtime.spawn(TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0))).await??;
        let address = listener.local_addr()?;
        let (rule, _) = watch::channel(Rule::default());
        let shared = Arc::<Shared>::default();
        let accepting = runtime.spawn(accept(listener, rule.clone(), Arc::clone(&shared)));
        Ok(Link { address, rule, shared, accepting })
    }

    /// The address to connect to instead of the target.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the target of new connections. Open ones stay where they are.
    pub fn point_at(&self, target: impl ToString) {
        self.shared.target.send_replace(Some(target.to_string()));
    }

    /// Makes the open and future connections of these callers deliver nothing, without ever closing them.
    /// After the next call, only their new connections work again.
    pub fn hang(&self, callers: Callers) {
        self.shared.hung.send_replace(callers);
    }

    /// The number of connections so far, including closed ones.
    pub fn connections(&self) -> u64 {
        self.shared.counters.connections.load(Ordering::Relaxed)
    }

    /// Changes the link's rule, for open connections too.
    pub fn set(&self, rule: Rule) {
        self.rule.send_replace(rule);
    }

    /// Limits the bytes per second of all connections together, in each direction and under any rule.
    pub fn set_bandwidth(&self, bytes_per_second: Option<NonZeroU64>) {
        self.shared.forward.set(bytes_per_second);
        self.shared.backward.set(bytes_per_second);
    }

    /// Closes the established connections, even idle ones, as a restarting proxy does.
    pub fn close_connections(&self) {
        self.shared.close.notify_waiters();
    }

    /// The link's counters.
    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, rule: watch::Sender<Rule>, shared: Arc<Shared>) {
    // The set is dropped with this task, which closes every connection.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, _)) = accepted else {
                    // Most likely out of file descriptors. Wait, since other tasks may close some.
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                };
                let Some(target) = shared.target.borrow().clone() else { continue };
                Counters::add(&shared.counters.connections, 1);
                connections.spawn(connection(stream, target, rule.subscribe(), Arc::clone(&shared)));
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn connection(near: TcpStream, target: String, mut rule: watch::Receiver<Rule>, shared: Arc<Shared>) {
    let Shared { counters, forward, backward, close, hung, .. } = &*shared;
    if rule.borrow_and_update().forward.blocks() {
        Counters::add(&counters.hung, 1);
        swallow(near, &mut rule, counters).await;
        return;
    }

    let dialled = tokio::time::timeout(Duration::from_secs(2), TcpStream::connect(target)).await;
    let Ok(Ok(far)) = dialled else { return };
    // Disables Nagle's algorithm, which would delay small messages.
    let _ = near.set_nodelay(true);
    let _ = far.set_nodelay(true);

    let (Ok(caller), Ok(listener)) = (near.peer_addr(), near.local_addr()) else { return };
    let mut hung = hung.subscribe();
    let hangs = async { drop(hung.wait_for(|callers| callers.includes(caller, listener)).await) };

    let (near_in, near_out) = near.into_split();
    let (far_in, far_out) = far.into_split();
    let data_loss = DataLoss::default();
    let there = pump(near_in, far_out, rule.clone(), |r| r.forward, forward, &data_loss, counters);
    let back = pump(far_in, near_out, rule.clone(), |r| r.backward, backward, &data_loss, counters);
    let both = async {
        match select(pin!(there), pin!(back)).await {
            Either::Left((Ended::Closed, other)) => drop(other.await),
            Either::Right((Ended::Closed, other)) => drop(other.await),
            Either::Left((Ended::Broken, _)) | Either::Right((Ended::Broken, _)) => {}
        }
    };

    // The sockets belong to this future, so it must outlive a hang.
    let mut both = pin!(both);
    tokio::select! {
        biased;
        () = hangs => std::future::pending().await,
        // This precedes the pumps, or they could deliver the bytes that follow a gap.
        () = data_loss.must_reset(rule) => { Counters::add(&counters.torn, 1); }
        () = &mut both => {}
        () = close.notified() => { Counters::add(&counters.torn, 1); }
    }
}

#[cfg(test)]
mod tests;
