//! The times that decide where a call goes, and when the client sends a request of its own.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Timer {
    /// The first pause of each [`Backoff`], and the pause between two requests for the members.
    FirstPause,
    /// A node that is slower than this is late. It is longer than a usual election, and than a usual probe.
    Grace,
    /// How long a redirect stays current, and the longest pause between two probes of an address.
    Recheck,
    /// The shortest timeout of a probe.
    Probe,
    /// The longest pause between two new connections to an address. Handshakes must not add to an overload.
    Reconnect,
    /// The delay before the client asks for the members. A short-lived client thus sends nothing, and after a
    /// fail-over the calls go first.
    FirstMembers,
    /// The limit to which that delay doubles while no node lists the members.
    LastMembers,
    /// How long a connection or a cluster may be silent before it counts as gone. It is longer than the restart of a
    /// node, and well within a call's default deadline.
    Gone,
}

impl Timer {
    pub(crate) const fn duration(self) -> Duration {
        match self {
            Timer::FirstPause => Duration::from_millis(100),
            Timer::Grace => Duration::from_millis(500),
            Timer::Recheck | Timer::FirstMembers => Duration::from_secs(1),
            Timer::Probe => Duration::from_secs(2),
            Timer::Reconnect => Duration::from_secs(4),
            Timer::LastMembers => Duration::from_secs(30),
            Timer::Gone => Duration::from_secs(5),
        }
    }

    pub(crate) fn after(self, start: Instant) -> Instant {
        start + self.duration()
    }
}

/// Limits how often something is repeated. The pause doubles each time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    due: Instant,
    pause: Duration,
}

impl Backoff {
    pub(crate) fn new(due: Instant) -> Self {
        Backoff { due, pause: Timer::FirstPause.duration() }
    }

    /// Returns whether the pause is over, and if so begins the next one.
    pub(crate) fn take_turn(&mut self, now: Instant, longest: Timer) -> bool {
        let is_due = self.due <= now;
        if is_due {
            self.pause = longest.duration().min(2 * self.pause);
            self.due = now + self.pause;
        }
        is_due
    }
}
