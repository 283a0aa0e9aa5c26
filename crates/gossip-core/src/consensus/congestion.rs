//! Replaces a leader whose links are congested.
//!
//! Such a leader commits too late for its callers, but its old messages keep arriving, so no follower starts an election. A transfer
//! would wait in the same queues. A follower therefore ignores the leader for a while once round trips stay slow. Other followers
//! with slow round trips do the same when it asks for their votes. To Raft this is only message loss.

use raft::eraftpb::{Message, MessageType};

use super::group::Group;
use super::machine::StateMachine;
use crate::time::Time;

/// A longer round trip is slow. This and the following times are in election timeouts.
const SLOW: u32 = 3;

/// For how long round trips must stay slow. Old messages also arrive after a pause or a partition, but all at once.
const PERSISTENT: usize = 2;

/// For how long the leader is ignored. That is enough for the other followers to notice, and for two elections.
const IGNORED: usize = 8;

/// Each resulting election doubles [`SLOW`], up to this many times. If the load congests every leader, elections therefore become rare.
const MAX_DOUBLINGS: u32 = 10;

/// The doubling is reset after this long with round trips below one election timeout.
const RECOVERED: usize = 5;

/// A follower's measurements of the round trips to its leader.
#[derive(Debug, Default)]
pub(super) struct Congestion {
    /// The term in which these were taken.
    term: u64,
    /// The latest time of this node that a leader has echoed.
    echo: Time,
    /// Whether the last round trip was slow.
    is_slow: bool,
    /// The number of ticks since round trips became slow.
    slow_ticks: usize,
    /// The number of ticks since round trips became fast.
    fast_ticks: Option<usize>,
    /// For how many more ticks the leader is ignored.
    ignored_ticks: usize,
    doublings: u32,
}

impl Congestion {
    /// Only a new measurement can cause another attempt.
    fn ignore_leader(&mut self, election_ticks: usize) {
        (self.ignored_ticks, self.is_slow) = (IGNORED * election_ticks, false);
    }
}

fn is_from_leader(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat)
}

impl<M: StateMachine> Group<M> {
    /// Whether this message must be dropped, because it would keep this node from electing another leader.
    pub(super) fn ignores(&self, message: &Message) -> bool {
        self.congestion.ignored_ticks > 0 && message.term == self.congestion.term && is_from_leader(message)
    }

    /// Measures a round trip, with the time that a leader's message echoes. `health.rs` describes that field.
    pub(super) fn observe_congestion(&mut self, message: &Message) {
        let state = &mut self.congestion;
        if message.get_msg_type() == MessageType::MsgRequestPreVote && state.is_slow {
            return state.ignore_leader(self.config.election_ticks);
        }
        // A repeated echo may only mean that this node's responses are lost.
        let echo = Time::from_millis(message.reject_hint);
        if is_from_leader(message) && message.term >= self.raft.raft.term && state.echo < echo && echo <= self.now {
            let (took, timeout) = (self.now - echo, self.config.election_timeout());
            state.echo = echo;
            state.is_slow = took > timeout * (SLOW << state.doublings);
            state.fast_ticks = state.fast_ticks.or(Some(0)).filter(|_| took < timeout);
        }
    }

    /// Runs on each tick. Ticks are skipped while this node is paused, so its own stalls count little.
    pub(super) fn check_congestion(&mut self) {
        // A node that is catching up fills its own link, and its leader commits without it.
        let may_campaign = self.conf_state.voters.contains(&self.id) && !self.lacks_committed_entries();
        let (state, term, timeout) = (&mut self.congestion, self.raft.raft.term, self.config.election_ticks);
        if state.term != term {
            let doublings = MAX_DOUBLINGS.min(state.doublings + u32::from(state.ignored_ticks > 0));
            *state = Congestion { term, echo: state.echo, doublings, ..Congestion::default() };
        }
        state.ignored_ticks = state.ignored_ticks.saturating_sub(1);
        state.slow_ticks = if state.is_slow && may_campaign { state.slow_ticks + 1 } else { 0 };
        state.fast_ticks = state.fast_ticks.map(|ticks| ticks.saturating_add(1));
        if state.slow_ticks >= PERSISTENT * timeout {
            state.ignore_leader(timeout);
        } else if state.fast_ticks >= Some(RECOVERED * timeout) {
            state.doublings = 0;
        }
    }
}
