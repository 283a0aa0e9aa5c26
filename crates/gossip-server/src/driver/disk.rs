//! Detects a hung disk.

use std::time::{Duration, Instant};

use gossip_core::consensus::Ticket;

/// A write that takes longer than this counts as hung.
const HUNG: Duration = Duration::from_secs(5);

/// Tracks the pending writes.
#[derive(Debug, Default)]
pub(super) struct Disk {
    newest: Option<Ticket>,
    /// The time of the last progress, while a write is pending.
    since: Option<Instant>,
    /// Whether the warning was logged.
    warned: bool,
}

impl Disk {
    pub(super) fn write_started(&mut self, ticket: Ticket) {
        self.newest = Some(ticket);
        self.since.get_or_insert_with(Instant::now);
    }

    pub(super) fn write_finished(&mut self, ticket: Ticket) {
        self.since = self.newest.is_some_and(|newest| newest > ticket).then(Instant::now);
    }

    /// Whether a write has been pending for too long. Such a node cannot serve, although its network works.
    pub(super) fn hangs(&self) -> bool {
        self.since.is_some_and(|since| since.elapsed() > HUNG)
    }

    /// Like `hangs`, but also logs each state change.
    pub(super) fn check(&mut self) -> bool {
        let hangs = self.hangs();
        if hangs && !self.warned {
            tracing::warn!("the disk hangs: a write has been pending for {} s", HUNG.as_secs());
        } else if self.warned && !hangs {
            tracing::warn!("the disk has recovered");
        }
        self.warned = hangs;
        hangs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_hung_while_no_write_completes() {
        let mut disk = Disk::default();
        disk.write_started(Ticket(1));
        disk.write_started(Ticket(2));
        assert!(!disk.check());
        let long_ago = || Instant::now().checked_sub(HUNG * 2);
        disk.since = long_ago();
        assert!(disk.check());
        disk.write_finished(Ticket(1));
        assert!(!disk.check(), "one of two has ended just now");
        disk.since = long_ago();
        assert!(disk.check());
        disk.write_finished(Ticket(2));
        assert!(!disk.check() && disk.since.is_none());
    }
}
