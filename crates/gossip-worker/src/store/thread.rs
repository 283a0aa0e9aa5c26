//! The one thread that owns the store. Writes that queue up while it syncs go down together.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use gossip_core::consensus::{Persist, Ticket};
use gossip_core::mutants::{Mutant, Planted};

use super::{Disk, StoreError};

/// How late the disk is with one planted bug.
const LAZY: Duration = Duration::from_millis(300);

/// What the storage thread reports.
#[derive(Debug)]
pub enum Report {
    /// Everything up to this write is durable.
    Durable(Ticket),
    /// The store failed. Nothing more is written.
    Failed(StoreError),
}

/// The way to the storage thread. It ends when this is dropped, after everything sent was written.
#[derive(Debug)]
pub struct Writer {
    writes: Option<Sender<Vec<Persist>>>,
    thread: Option<JoinHandle<()>>,
    /// Writes that nothing depends on, such as a new commit index. They go with the next one that must be durable.
    lazy: Vec<Persist>,
    /// Of each group that the thread has: its last write, and the last lazy write after it.
    sent: VecDeque<(Ticket, Ticket)>,
}

impl Writer {
    /// Starts the thread. It calls `report` for each group of writes.
    ///
    /// # Errors
    /// The system gives no thread.
    pub fn start(storage: Disk, planted: Planted, report: impl Fn(Report) + Send + 'static) -> std::io::Result<Self> {
        let (sender, receiver) = channel();
        let thread =
            std::thread::Builder::new().name("store".into()).spawn(move || run(storage, &receiver, planted, report))?;
        Ok(Writer { writes: Some(sender), thread: Some(thread), lazy: Vec::new(), sent: VecDeque::new() })
    }

    /// Takes writes, in order. Returns the last one's ticket if there is nothing to wait for.
    pub fn send(&mut self, writes: Vec<Persist>) -> Option<Ticket> {
        let newest = Ticket(writes.last()?.ticket);
        // A snapshot takes the place of entries that were durable, so it must be too.
        let must_sync = writes.iter().any(|write| write.must_sync || write.snapshot.is_some());
        self.lazy.extend(writes);
        if must_sync {
            self.sent.push_back((newest, newest));
            self.hand_over();
        }
        let Some((_, after)) = self.sent.back_mut() else { return Some(newest) };
        *after = newest;
        None
    }

    /// The thread has reported `durable`. Returns the last write that waited for nothing else.
    pub fn settled(&mut self, durable: Ticket) -> Ticket {
        let done = self.sent.partition_point(|(last, _)| *last <= durable);
        self.sent.drain(..done).next_back().map_or(durable, |(_, after)| after)
    }

    fn hand_over(&mut self) {
        if let Some(sender) = &self.writes {
            // The thread ends early only after it has reported a failure, which ends the process.
            let _ = sender.send(std::mem::take(&mut self.lazy));
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.hand_over();
        self.writes = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn run(mut storage: Disk, receiver: &Receiver<Vec<Persist>>, planted: Planted, report: impl Fn(Report)) {
    while let Ok(mut group) = receiver.recv() {
        if planted.is(Mutant::AckBeforeSync) {
            // Nobody waits for the disk with this bug, so it may take its time: else only a machine that crashes would tell.
            std::thread::sleep(LAZY);
        }
        while let Ok(more) = receiver.try_recv() {
            group.extend(more);
        }
        let Some(newest) = group.last().map(|write| Ticket(write.ticket)) else { continue };
        let started = Instant::now();
        if let Err(error) = storage.write(&group) {
            return report(Report::Failed(error));
        }
        metrics::histogram!("gossip_store_write_seconds").record(started.elapsed().as_secs_f64());
        metrics::histogram!("gossip_store_group_writes").record(group.len() as f64);
        report(Report::Durable(newest));
    }
}
