//! A thread that frees large values. On the core's thread, freeing a million shards would outlast the election time-out.

use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};

use gossip_core::consensus::Garbage;

static QUEUE: LazyLock<Sender<Garbage>> = LazyLock::new(|| {
    let (sender, values) = channel();
    // If the system gives no thread, each send fails and frees its value itself.
    let _ = std::thread::Builder::new().name("garbage".into()).spawn(move || values.iter().for_each(drop));
    sender
});

/// Frees `garbage` soon, on another thread.
pub fn discard(garbage: Garbage) {
    let _ = QUEUE.send(garbage);
}
