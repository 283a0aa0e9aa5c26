//! Per-peer protocol state, and the estimator of acknowledgement delays.

use std::time::Duration;

use super::versions::Versions;
use gossip_core::time::Time;

#[derive(Clone, Debug, Default)]
pub(super) struct Peer {
    /// The peer's incarnation and version vector, from its messages. `None` before the first one.
    pub(super) known: Option<(u64, Versions)>,
    /// The version vector that the peer has if no message to it was lost. Never behind `known`.
    pub(super) sent: Versions,
    /// The time of the oldest unacknowledged push, and the vector that would acknowledge it.
    pub(super) unacked: Option<(Time, Versions)>,
    pub(super) heard: Option<Time>,
    /// When to send a separate acknowledgement, unless one is piggybacked earlier.
    pub(super) ack_at: Option<Time>,
    /// When to pull the payloads that the peer has and this node is missing.
    pub(super) pull_at: Option<Time>,
    /// The number of consecutive pulls after which this node was still behind.
    pub(super) pulls: u32,
    /// For an unresponsive peer: the time of the next probe, and the backoff that follows it.
    pub(super) probe: Option<(Time, Duration)>,
    /// The peer failed to acknowledge, and must not be chosen as a parent before this time.
    pub(super) avoid_until: Option<Time>,
    /// Whether this node is the peer's parent.
    pub(super) child: bool,
}

impl Peer {
    /// Handles a message's header. Returns the measured delay if it acknowledges a push.
    pub(super) fn hear(&mut self, now: Time, incarnation: u64, versions: &Versions, exact: bool) -> Option<Duration> {
        self.heard = Some(now);
        self.probe = None;
        match &mut self.known {
            Some((known_life, known)) if *known_life == incarnation && !exact => known.merge(versions),
            known => {
                *known = Some((incarnation, versions.clone()));
                self.sent = versions.clone();
                self.unacked = None;
            }
        }
        self.sent.merge(versions);
        self.settle(now)
    }

    fn settle(&mut self, now: Time) -> Option<Duration> {
        let (_, known) = self.known.as_ref()?;
        let (since, wanted) = self.unacked.as_ref()?;
        if !known.covers(wanted) {
            return None;
        }
        let delay = now - *since;
        // Start the timer for later pushes now. That makes their timeout slightly late, but never early.
        self.unacked = (!known.covers(&self.sent)).then(|| (now, self.sent.clone()));
        Some(delay)
    }

    /// Records a push of everything up to `versions`. If `acknowledges` is set, starts waiting for its acknowledgement.
    pub(super) fn pushed(&mut self, now: Time, versions: &Versions, acknowledges: bool) {
        self.sent.merge(versions);
        if self.unacked.is_none() && acknowledges {
            self.unacked = Some((now, self.sent.clone()));
        }
    }

    /// Treats all unacknowledged payloads as lost, and starts probing the peer.
    pub(super) fn give_up(&mut self, now: Time) {
        self.unacked = None;
        self.sent = self.known.as_ref().map(|(_, known)| known.clone()).unwrap_or_default();
        self.probe = Some((now, FIRST_PROBE));
    }

    pub(super) fn avoided(&self, now: Time) -> bool {
        self.avoid_until.is_some_and(|until| now < until)
    }
}

pub(super) const FIRST_PROBE: Duration = Duration::from_millis(500);

/// RFC 6298's estimator of the time until something is acknowledged.
#[derive(Clone, Debug, Default)]
pub(super) struct AckDelay {
    mean: Option<Duration>,
    deviation: Duration,
}

impl AckDelay {
    pub(super) fn sample(&mut self, delay: Duration) {
        match self.mean {
            None => (self.mean, self.deviation) = (Some(delay), delay / 2),
            Some(mean) => {
                self.deviation = (self.deviation * 3 + mean.abs_diff(delay)) / 4;
                self.mean = Some((mean * 7 + delay) / 8);
            }
        }
    }

    pub(super) fn timeout(&self) -> Duration {
        self.mean.unwrap_or_default() + self.deviation * 4
    }
}
