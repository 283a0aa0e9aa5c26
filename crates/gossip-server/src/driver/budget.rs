//! Admission control. Requests are limited by count and size, and peer messages by size.
//!
//! Mutations and reads have separate budgets, so that unread list pages cannot block lease renewals. A large response
//! stays charged until it is written.
//!
//! A request over budget is rejected without effect, and the error includes a retry delay. A peer's message waits
//! instead, which applies backpressure to the peer.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::memory::{MemoryBudget, Reserved};

/// The limit on requests that wait for the consensus task. That task dequeues hundreds at a time, so a longer queue means that it
/// is stalled.
const QUEUED: usize = 8_192;

/// The size limit for peer messages that wait for the consensus task. Each stream holds at most one more.
const PEER_BYTES: u32 = 64 << 20;

/// The memory overhead of a request: its response channel, token and log metadata.
const OVERHEAD: usize = 256;

/// The budgets of one node. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    queue: Arc<Semaphore>,
    mutations: MemoryBudget,
    reads: MemoryBudget,
    peers: Arc<Semaphore>,
}

/// A request's slot in the queue. It is released when the consensus task takes the request.
#[derive(Debug)]
pub(super) struct QueueSlot(#[expect(dead_code, reason = "released when dropped")] OwnedSemaphorePermit);

/// The memory reserved for a peer's message. It is released when the consensus task takes the message.
#[derive(Debug)]
pub(super) struct PeerPermit(#[expect(dead_code, reason = "released when dropped")] OwnedSemaphorePermit);

impl Budget {
    pub(super) fn new(bytes: u32) -> Self {
        Budget {
            queue: Arc::new(Semaphore::new(QUEUED)),
            mutations: MemoryBudget::new(bytes.into()),
            reads: MemoryBudget::new(bytes.into()),
            peers: Arc::new(Semaphore::new(PEER_BYTES as usize)),
        }
    }

    /// Admits a mutation of this size, or returns `None` if the budget is exhausted.
    pub(super) fn admit(&self, bytes: usize) -> Option<(QueueSlot, Reserved)> {
        self.enter(&self.mutations, bytes)
    }

    /// Admits a read whose response may be this large.
    pub(super) fn admit_read(&self, bytes: usize) -> Option<(QueueSlot, Reserved)> {
        self.enter(&self.reads, bytes)
    }

    fn enter(&self, budget: &MemoryBudget, bytes: usize) -> Option<(QueueSlot, Reserved)> {
        let slot = Arc::clone(&self.queue).try_acquire_owned().ok()?;
        let bytes = budget.try_take(bytes.saturating_add(OVERHEAD))?;
        Some((QueueSlot(slot), bytes))
    }

    /// Reserves memory for a response even beyond the budget, because an applied mutation must be reported.
    pub(super) fn answer(&self, bytes: usize) -> Reserved {
        self.mutations.take(bytes)
    }

    /// The memory used by mutations and by reads in flight, including responses.
    pub(super) fn used(&self) -> (u64, u64) {
        (self.mutations.used(), self.reads.used())
    }

    /// Waits until a peer's message of this size fits.
    pub(super) async fn admit_peer(&self, bytes: usize) -> Option<PeerPermit> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(PEER_BYTES);
        Arc::clone(&self.peers).acquire_many_owned(bytes).await.ok().map(PeerPermit)
    }
}
