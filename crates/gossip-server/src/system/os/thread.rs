//! Threads for work that blocks. The work is written as a future, so that the simulation can run it as a task. Here,
//! [`sleep`], [`receive`] and [`write_to_disk`] block the thread, so only such work may await them.

use std::io;
pub(crate) use std::sync::mpsc::{Receiver, Sender, channel};
pub(crate) use std::thread::JoinHandle;
use std::time::Duration;

use futures::executor::block_on;
use tokio::runtime::{Builder, Handle};

/// Runs blocking work on a new thread.
pub(crate) fn spawn(name: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name.into()).spawn(|| block_on(work))
}

/// Blocks until the thread has ended.
pub(crate) fn join(thread: JoinHandle<()>) {
    // The panic hook has already reported any panic.
    let _ = thread.join();
}

/// Runs blocking work on a thread of the runtime's pool.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    tokio::task::spawn_blocking(|| block_on(work))
}

/// Starts a runtime on a new thread, which runs until the process ends.
pub(crate) fn spawn_runtime(name: &str) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new().name(name.into()).spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(handle)
}

/// Lets the threads that serve requests take priority over this one.
pub(crate) fn lower_priority() {
    const NICE: i32 = 10;
    // On Linux this affects only the calling thread. A failure only affects latency.
    let _ = rustix::process::nice(NICE);
}

pub(crate) async fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}

/// Returns `None` once all senders are dropped.
pub(crate) async fn receive<T>(receiver: &mut Receiver<T>) -> Option<T> {
    receiver.recv().ok()
}

/// Runs a write that ends with a sync.
pub(crate) async fn write_to_disk<T>(write: impl FnOnce() -> T) -> T {
    write()
}
