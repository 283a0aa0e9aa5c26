//! Tells a restarted node from a second process on a copy of its data folder.
//!
//! Both have a higher start count. But after a restart the old stream is closed, while the original of a copy keeps
//! sending.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A stream that is silent for this long counts as closed. After a power failure, it stays open for a while.
const SILENCE: Duration = Duration::from_secs(3);

/// Frames of a process that has exited arrive within this time.
const LATE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Speaker {
    /// The newest stream, and when its last frame came.
    stream: Option<(u64, Instant)>,
    /// The mark of the new start, and when it was first rejected.
    heir: Option<(u64, Instant)>,
}

/// The open streams from peers.
#[derive(Clone, Debug, Default)]
pub(super) struct Alive(Arc<Mutex<(u64, BTreeMap<u64, Speaker>)>>);

/// The verdict on a node's new start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restart {
    /// The previous process is gone.
    Follows,
    /// The previous process may still be exiting, so the new one must retry.
    Waits,
    /// The previous process is still running, so the new one runs from a copy.
    Copy,
}

impl Alive {
    fn lock(&self) -> MutexGuard<'_, (u64, BTreeMap<u64, Speaker>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a stream from `node` until the result is dropped.
    pub(super) fn open(&self, node: u64, now: Instant) -> Stream {
        let mut all = self.lock();
        all.0 += 1;
        let number = all.0;
        all.1.insert(node, Speaker { stream: Some((number, now)), heir: None });
        Stream { alive: self.clone(), node, number }
    }

    /// Whether a start of `node` that was not met before, with this mark, follows the one that was.
    pub(super) fn heir(&self, node: u64, mark: u64, now: Instant) -> Restart {
        let mut all = self.lock();
        let Some(speaker) = all.1.get_mut(&node) else { return Restart::Follows };
        let Some((_, heard)) = speaker.stream.filter(|&(_, heard)| now - heard < SILENCE) else {
            return Restart::Follows;
        };
        match speaker.heir {
            Some((known, since)) if known == mark && heard > since + LATE => Restart::Copy,
            Some((known, _)) if known == mark => Restart::Waits,
            _ => {
                speaker.heir = Some((mark, now));
                Restart::Waits
            }
        }
    }
}

/// An open stream.
#[derive(Debug)]
pub(super) struct Stream {
    alive: Alive,
    node: u64,
    number: u64,
}

impl Stream {
    /// A frame has come.
    pub(super) fn heard(&self, now: Instant) {
        if let Some(speaker) = self.alive.lock().1.get_mut(&self.node)
            && let Some((number, heard)) = &mut speaker.stream
            && *number == self.number
        {
            *heard = now;
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut all = self.alive.lock();
        if all.1.get(&self.node).is_some_and(|speaker| speaker.stream.is_some_and(|(number, _)| number == self.number))
        {
            all.1.remove(&self.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N3: u64 = 3;

    #[test]
    fn a_start_follows_at_once_when_the_stream_before_has_ended() {
        let (alive, now) = (Alive::default(), Instant::now());
        assert_eq!(alive.heir(N3, 7, now), Restart::Follows);
        let stream = alive.open(N3, now);
        assert_eq!(alive.heir(N3, 7, now), Restart::Waits);
        drop(stream);
        assert_eq!(alive.heir(N3, 7, now), Restart::Follows);
    }

    #[test]
    fn a_silent_stream_holds_a_start_up_for_three_seconds() {
        let (alive, now) = (Alive::default(), Instant::now());
        let _stream = alive.open(N3, now);
        assert_eq!(alive.heir(N3, 7, now + SILENCE / 2), Restart::Waits);
        assert_eq!(alive.heir(N3, 7, now + SILENCE), Restart::Follows);
    }

    #[test]
    fn a_copy_is_known_by_what_its_origin_still_says() {
        let (alive, now) = (Alive::default(), Instant::now());
        let stream = alive.open(N3, now);
        assert_eq!(alive.heir(N3, 7, now), Restart::Waits);
        stream.heard(now + LATE / 2);
        assert_eq!(alive.heir(N3, 7, now + LATE), Restart::Waits, "it may have been on its way");
        stream.heard(now + 2 * LATE);
        assert_eq!(alive.heir(N3, 7, now + 2 * LATE), Restart::Copy);
        assert_eq!(alive.heir(N3, 8, now + 2 * LATE), Restart::Waits, "another start");
    }
}
