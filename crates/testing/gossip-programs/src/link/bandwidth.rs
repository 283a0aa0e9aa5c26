//! The capacity of one direction of a link, which its connections share.
//!
//! Each connection queues one small packet at a time. They therefore take turns, and a short message waits only a few
//! milliseconds beside a long one.

use std::num::NonZeroU64;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::time::{Duration, Instant, sleep_until};

/// The number of full packets in one second.
const PACKET_RATE: u64 = 200;
/// Unused capacity is kept for this long, so that late timers do not lower the rate.
const BURST: Duration = Duration::from_millis(20);

#[derive(Debug)]
struct Limit {
    bytes_per_second: NonZeroU64,
    /// When all queued packets have been sent.
    busy_until: Instant,
}

/// By default there is no limit.
#[derive(Debug, Default)]
pub(super) struct Bandwidth(Mutex<Option<Limit>>);

impl Bandwidth {
    fn limit(&self) -> MutexGuard<'_, Option<Limit>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set(&self, bytes_per_second: Option<NonZeroU64>) {
        *self.limit() = bytes_per_second.map(|bytes_per_second| Limit { bytes_per_second, busy_until: Instant::now() });
    }

    /// The most bytes that a connection may send in one turn.
    pub(super) fn packet_size(&self) -> usize {
        self.limit().as_ref().map_or(usize::MAX, |limit| limit.bytes_per_second.get().div_ceil(PACKET_RATE) as usize)
    }

    /// Waits until the link has carried a packet. Returns whether that delayed it.
    pub(super) async fn carry(&self, bytes: usize) -> bool {
        let Some(arrival) = self.enqueue(bytes) else { return false };
        sleep_until(arrival).await;
        true
    }

    /// Returns when the packet arrives, or `None` if it does so at once.
    fn enqueue(&self, bytes: usize) -> Option<Instant> {
        let mut limit = self.limit();
        let limit = limit.as_mut()?;
        let now = Instant::now();
        let needed = Duration::from_secs_f64(bytes as f64 / limit.bytes_per_second.get() as f64);
        limit.busy_until = limit.busy_until.max(now) + needed;
        limit.busy_until.checked_sub(BURST).filter(|arrival| *arrival > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn connections_share_the_rate_and_a_short_message_overtakes_long_ones() {
        let bandwidth = Bandwidth::default();
        bandwidth.set(NonZeroU64::new(200_000));
        let send = async |after_ms: u64, bytes: usize| {
            tokio::time::sleep(Duration::from_millis(after_ms)).await;
            let begun = Instant::now();
            for packet in vec![0_u8; bytes].chunks(bandwidth.packet_size()) {
                bandwidth.carry(packet.len()).await;
            }
            begun.elapsed().as_millis()
        };
        let (first, second, short) = tokio::join!(send(0, 200_000), send(0, 200_000), send(500, 100));
        assert!([first, second].iter().all(|ms| (1_900..=2_000).contains(ms)), "{first} {second}");
        assert!(short <= 15, "{short}");
        bandwidth.set(None);
        assert_eq!(send(0, 200_000).await, 0);
    }
}
