//! A thread that frees large values. On the consensus thread, freeing a million shards would take longer than the
//! election timeout.

use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};

use gossip_core::consensus::Garbage;

static QUEUE: LazyLock<Sender<Garbage>> = LazyLock::new(|| {
    let (sender, values) = channel();
    // If the thread cannot be started, each send fails and drops its value.
    let _ = std::thread::Builder::new().name("garbage".into()).spawn(move || values.iter().for_each(drop));
    sender
});

/// Frees `garbage` soon, on another thread.
pub(crate) fn discard(garbage: Garbage) {
    let _ = QUEUE.send(garbage);
}
