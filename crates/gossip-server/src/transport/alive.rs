//! Distinguishes a restarted node from a second process on a copy of its data folder.
//!
//! In both cases the node reports a higher start counter. But after a restart the old stream is closed, whereas with a
//! copy the original process keeps sending.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A stream that is silent for this long counts as closed. After a power failure, it stays open for a while.
const SILENCE: Duration = Duration::from_secs(3);

/// The last frames of a process that has exited arrive within this time.
const LATE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct PeerStream {
    /// The newest stream, and when its last frame arrived.
    stream: Option<(u64, Instant)>,
    /// The random id of the new process, and when it was first rejected.
    successor: Option<(u64, Instant)>,
}

/// The open streams from peers.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenStreams(Arc<Mutex<(u64, BTreeMap<u64, PeerStream>)>>);

/// Whether a restarted node is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restart {
    /// The previous process is gone.
    Accepted,
    /// The previous process may still be exiting, so the new one must retry.
    Pending,
    /// The previous process is still running, so the new one runs from a copy.
    Copy,
}

impl OpenStreams {
    fn lock(&self) -> MutexGuard<'_, (u64, BTreeMap<u64, PeerStream>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a stream from `node` until the returned value is dropped.
    pub(super) fn open(&self, node: u64, now: Instant) -> Stream {
        let mut all = self.lock();
        all.0 += 1;
        let number = all.0;
        all.1.insert(node, PeerStream { stream: Some((number, now)), successor: None });
        Stream { open_streams: self.clone(), node, number }
    }

    /// Decides whether a new process of `node`, with the random id `mark`, may replace the previous one.
    pub(super) fn check_restart(&self, node: u64, mark: u64, now: Instant) -> Restart {
        let mut all = self.lock();
        let Some(peer) = all.1.get_mut(&node) else { return Restart::Accepted };
        let Some((_, last_frame)) = peer.stream.filter(|&(_, last_frame)| now - last_frame < SILENCE) else {
            return Restart::Accepted;
        };
        match peer.successor {
            Some((known, since)) if known == mark && last_frame > since + LATE => Restart::Copy,
            Some((known, _)) if known == mark => Restart::Pending,
            _ => {
                peer.successor = Some((mark, now));
                Restart::Pending
            }
        }
    }
}

/// An open stream.
#[derive(Debug)]
pub(super) struct Stream {
    open_streams: OpenStreams,
    node: u64,
    number: u64,
}

impl Stream {
    /// Records that a frame has arrived.
    pub(super) fn record_frame(&self, now: Instant) {
        if let Some(peer) = self.open_streams.lock().1.get_mut(&self.node)
            && let Some((number, last_frame)) = &mut peer.stream
            && *number == self.number
        {
            *last_frame = now;
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut all = self.open_streams.lock();
        if all.1.get(&self.node).is_some_and(|peer| peer.stream.is_some_and(|(number, _)| number == self.number)) {
            all.1.remove(&self.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N3: u64 = 3;

    #[test]
    fn a_restart_is_accepted_once_the_previous_stream_is_closed() {
        let open_streams = OpenStreams::default();
        let now = Instant::now();
        assert_eq!(open_streams.check_restart(N3, 7, now), Restart::Accepted);
        let stream = open_streams.open(N3, now);
        assert_eq!(open_streams.check_restart(N3, 7, now), Restart::Pending);
        drop(stream);
        assert_eq!(open_streams.check_restart(N3, 7, now), Restart::Accepted);
    }

    #[test]
    fn a_silent_stream_delays_a_restart_for_three_seconds() {
        let open_streams = OpenStreams::default();
        let now = Instant::now();
        let _stream = open_streams.open(N3, now);
        assert_eq!(open_streams.check_restart(N3, 7, now + SILENCE / 2), Restart::Pending);
        assert_eq!(open_streams.check_restart(N3, 7, now + SILENCE), Restart::Accepted);
    }

    #[test]
    fn a_copy_is_detected_because_the_original_keeps_sending() {
        let open_streams = OpenStreams::default();
        let now = Instant::now();
        let stream = open_streams.open(N3, now);
        assert_eq!(open_streams.check_restart(N3, 7, now), Restart::Pending);
        stream.record_frame(now + LATE / 2);
        assert_eq!(open_streams.check_restart(N3, 7, now + LATE), Restart::Pending, "the frame may have been delayed");
        stream.record_frame(now + 2 * LATE);
        assert_eq!(open_streams.check_restart(N3, 7, now + 2 * LATE), Restart::Copy);
        assert_eq!(open_streams.check_restart(N3, 8, now + 2 * LATE), Restart::Pending, "another start");
    }
}
