//! The threads that run consensus and the connections.

use std::num::NonZeroUsize;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::runtime::{Builder, Runtime};

/// The number of tasks that run between two polls of the sockets. With tokio's default of 61, a busy leader keeps
/// interrupting its queue, and replicates in batches that are too small.
const TASKS_BETWEEN_POLLS: u32 = 1_024;

/// The number of threads for this machine. Handing a request to another thread has a cost,
/// and storage and snapshots need cores too. Consensus is a single task, which limits the use of more threads.
pub(crate) fn default_threads() -> usize {
    (std::thread::available_parallelism().map_or(1, NonZeroUsize::get) / 4).clamp(1, 4)
}

pub(crate) fn build(threads: usize) -> std::io::Result<Runtime> {
    let mut builder = if threads == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    builder.worker_threads(threads).event_interval(TASKS_BETWEEN_POLLS).enable_all().build()
}

/// Polls `future` only when it was woken. `select!` polls every branch for each message, including
/// those that just wait for the end of a stream.
pub(crate) async fn when_woken<F: Future>(future: F) -> F::Output {
    let mut set = FuturesUnordered::from_iter([future]);
    set.next().await.expect("the set has one future")
}
