//! The simulated time, random numbers and connections.

use std::cell::RefCell;
use std::time::Duration;

use gossip_client::clock::{Clock, Moment};
use gossip_client::simulation::{HOOKS, Hooks};
use hyper::Uri;
use hyper_util::rt::TokioIo;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tonic::transport::{Channel, Endpoint};
use turmoil::net::TcpStream;

/// A time since the start of the run, or a duration, in milliseconds.
pub(crate) type Millis = u64;

/// The step of the simulation, and the usual latency of a link.
pub(crate) const TICK: Millis = 10;
pub(crate) const NODES: usize = 3;
pub(crate) const WORKERS: usize = 3;
pub(crate) const PORT: u16 = 7000;

thread_local! {
    static RANDOM: RefCell<ChaCha8Rng> = RefCell::new(ChaCha8Rng::seed_from_u64(0));
}

/// Seeds this thread's random numbers, and makes clients use them and the simulated network.
pub(crate) fn install(seed: u64) {
    RANDOM.set(ChaCha8Rng::seed_from_u64(seed));
    HOOKS.get_or_init(|| Hooks { connect, random: || RANDOM.with_borrow_mut(|random| random.random()) });
}

fn connect(endpoint: &Endpoint) -> Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(|uri: Uri| async move {
        let host = uri.host().unwrap_or_default().to_owned();
        TcpStream::connect((host.as_str(), PORT)).await.map(TokioIo::new)
    }))
}

/// A random number from `low` to `high`, inclusive.
pub(crate) fn within(low: u64, high: u64) -> u64 {
    RANDOM.with_borrow_mut(|random| random.random_range(low..=high))
}

pub(crate) fn index(length: usize) -> usize {
    within(0, length as u64 - 1) as usize
}

pub(crate) fn pick<T: Copy>(of: &[T]) -> T {
    of[index(of.len())]
}

pub(crate) fn chance(percent: u64) -> bool {
    within(1, 100) <= percent
}

/// The true time. Only a simulated host can read it.
pub(crate) fn now() -> Millis {
    turmoil::sim_elapsed().unwrap_or_default().as_millis() as u64
}

pub(crate) fn duration(millis: Millis) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) async fn sleep(millis: Millis) {
    tokio::time::sleep(duration(millis)).await;
}

pub(crate) fn node_name(node: usize) -> String {
    format!("n{node}")
}

pub(crate) fn node_address(node: usize) -> String {
    format!("n{node}:{PORT}")
}

pub(crate) fn worker_name(worker: usize) -> String {
    format!("w{worker}")
}

/// A worker's clock. The nodes' clocks are exact.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DriftingClock {
    pub(crate) nanos_per_milli: u64,
}

impl DriftingClock {
    /// The true time at which this clock shows `moment`.
    pub(crate) fn true_time(self, moment: Moment) -> Millis {
        moment.as_nanos() / self.nanos_per_milli
    }
}

impl Clock for DriftingClock {
    fn now(&self) -> Moment {
        Moment::from_nanos(now() * self.nanos_per_milli)
    }
}
