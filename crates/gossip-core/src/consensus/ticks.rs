//! Converts time to raft's ticks, and sets its election timeout.

use super::group::Group;
use super::machine::StateMachine;
use super::rules;
use crate::time::Time;

/// After a pause, such as a stopped process or a suspended machine, only this many ticks count. Queued messages are
/// then handled before the election timeout expires.
const TICKS_AFTER_PAUSE: u32 = 2;

impl<M: StateMachine> Group<M> {
    /// Replaces raft's random election timeout by a seeded one. Must follow every call into raft.
    pub(super) fn reset_election_timeout(&mut self) {
        let raft = &self.raft;
        let min = self.config.election_ticks as u64;
        let max = 2 * self.config.election_ticks as u64;
        let mut x = self.config.seed
            ^ self.id.rotate_left(17)
            ^ raft.term().rotate_left(34)
            ^ (raft.role() as u64).rotate_left(51);
        // splitmix64's finalizer.
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^= x >> 31;
        let timeout = if self.must_not_campaign() { max - 1 } else { min + x % (max - min) };
        self.raft.set_election_timeout(timeout as usize);
    }

    /// Whether this node is quarantined, or raft would panic if it campaigned before its pending writes are durable.
    pub(super) fn must_not_campaign(&self) -> bool {
        let log = self.raft.log();
        // Before a campaign, raft reads the log from the last applied entry.
        // A snapshot that is not yet durable has replaced that entry.
        let installing =
            log.applied + 1 < self.raft.store().first() && !rules::campaigns_while_installing(self.planted);
        // Raft asserts that a new leader's log is durable.
        // Vote requests normally wait for that, but a sole voter sends none.
        let wins_too_early = self.conf_state.voters == [self.id] && !self.leads() && log.persisted < log.last_index();
        installing || wins_too_early || self.is_quarantined()
    }

    /// When the next tick that can have an effect is due. Waking a thread is most of an idle node's work.
    pub(super) fn tick_deadline(&self) -> Time {
        self.next_tick + self.config.tick * self.idle_ticks()
    }

    /// How many of the coming ticks only advance a counter.
    fn idle_ticks(&self) -> u32 {
        let ticks = if self.leads() {
            self.config.heartbeat_ticks.saturating_sub(self.raft.heartbeat_elapsed() + 1)
        } else if self.raft.leader().is_some() && self.readiness.silent_ticks == 0 {
            // A follower begins to ping once its leader has been silent for half of the election timeout.
            (self.config.election_ticks / 2).saturating_sub(2)
        } else {
            0
        };
        u32::try_from(ticks).unwrap_or(0)
    }

    /// Carries out the ticks that are due.
    pub(super) fn tick(&mut self) {
        if self.now < self.next_tick {
            return;
        }
        let was_paused = self.tick_deadline() + self.config.tick * TICKS_AFTER_PAUSE <= self.now;
        if was_paused {
            (0..TICKS_AFTER_PAUSE).for_each(|_| self.tick_once());
            self.next_tick = self.now + self.config.tick;
        }
        while self.next_tick <= self.now {
            self.next_tick = self.next_tick + self.config.tick;
            self.tick_once();
        }
    }

    fn tick_once(&mut self) {
        if self.must_not_campaign() {
            // Expire raft's leader lease, so that this node can vote for other candidates, but stay below the
            // election timeout.
            self.raft.limit_election_timer(self.config.election_ticks);
        }
        self.tick_leadership();
        self.promote_learner();
        self.expire_snapshot_transfers();
    }
}
