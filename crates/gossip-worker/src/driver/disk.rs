//! Whether the disk finishes its writes.

use std::time::{Duration, Instant};

use gossip_core::consensus::Ticket;

/// A write that takes longer hangs.
const HUNG: Duration = Duration::from_secs(5);

/// The writes that are under way.
#[derive(Debug, Default)]
pub(super) struct Disk {
    newest: Option<Ticket>,
    /// The last write was finished then, or the oldest began.
    since: Option<Instant>,
    /// It was said that the disk hangs.
    said: bool,
}

impl Disk {
    pub(super) fn begins(&mut self, ticket: Ticket) {
        self.newest = Some(ticket);
        self.since.get_or_insert_with(Instant::now);
    }

    pub(super) fn wrote(&mut self, ticket: Ticket) {
        self.since = self.newest.is_some_and(|newest| newest > ticket).then(Instant::now);
    }

    /// A node whose disk hangs cannot serve, although its network works.
    pub(super) fn hangs(&self) -> bool {
        self.since.is_some_and(|since| since.elapsed() > HUNG)
    }

    /// Like `hangs`, and logs each change.
    pub(super) fn look(&mut self) -> bool {
        let hangs = self.hangs();
        if hangs && !self.said {
            tracing::warn!("the disk hangs: a write has been pending for {} s", HUNG.as_secs());
        } else if self.said && !hangs {
            tracing::warn!("the disk has recovered");
        }
        self.said = hangs;
        hangs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_hangs_while_no_write_ends() {
        let mut disk = Disk::default();
        disk.begins(Ticket(1));
        disk.begins(Ticket(2));
        assert!(!disk.look());
        let long_ago = || Instant::now().checked_sub(HUNG * 2);
        disk.since = long_ago();
        assert!(disk.look());
        disk.wrote(Ticket(1));
        assert!(!disk.look(), "one of two has ended just now");
        disk.since = long_ago();
        assert!(disk.look());
        disk.wrote(Ticket(2));
        assert!(!disk.look() && disk.since.is_none());
    }
}
