//! The evidence that a node takes part in commits and keeps up.
//!
//! Only the leader can tell: a follower whose responses are lost gets no more entries, and sees a
//! quiet cluster. So each heartbeat says whether the follower is behind.
//!
//! A congested link delivers messages that are seconds old, and those say that all is well. So each
//! side sends its own time, and echoes the other's. A message is never older than the time that it
//! echoes, and its receiver can compare that with its own clock.

use std::collections::VecDeque;
use std::time::Duration;

use super::contacts::Contact;
use crate::time::Time;

/// The readiness fields of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    pub(super) sent: Option<Time>,
    pub(super) echo: Option<Time>,
    pub(super) is_behind: bool,
}

#[derive(Debug, Default)]
pub(super) struct Readiness {
    /// Recent commit indexes, each with `kept_up_at` as of when it was first seen. Healthy nodes have the first one.
    commits: VecDeque<(Option<Time>, u64)>,
    /// When this node last led, or kept up with a leader. A commit that it learns of later may be that old.
    pub(super) kept_up_at: Option<Time>,
    /// The highest commit index that a leader has reported, even if those entries have not arrived yet.
    pub(super) leader_commit: u64,
    /// The number of election ticks since a leader's last message.
    pub(super) silent_ticks: usize,
    /// When that message arrived.
    pub(super) leader_heard_at: Time,
}

impl Contact {
    pub(super) fn record_report(&mut self, report: Report, now: Time) {
        self.peer_time = report.sent;
        let echo = report.echo.filter(|echo| *echo <= now);
        self.confirmed = if report.is_behind { None } else { self.confirmed.max(echo) };
    }
}

impl Readiness {
    /// Records the commit index. Followers do so too, because they may become the leader.
    pub(super) fn record_commit(&mut self, commit: u64, max_delay: Duration, now: Time) {
        if self.commits.back().is_none_or(|(_, last)| *last < commit) {
            self.commits.push_back((self.kept_up_at, commit));
        }
        let is_old = |since: &Option<Time>| since.is_none_or(|since| since + max_delay <= now);
        while self.commits.get(1).is_some_and(|(since, _)| is_old(since)) {
            self.commits.pop_front();
        }
    }

    /// The index that a node must have to keep up.
    pub(super) fn required_index(&self) -> u64 {
        self.commits.front().map_or(0, |(_, commit)| *commit)
    }
}
