//! Checks guarantee A5: while no node is worse than another, the leader keeps leading.
//! Load and a uniformly slow network are no reason for an election.

use std::time::Duration;

use gossip_check::bounds::{Bound, Faults};
use gossip_core::consensus::{Role, Status};

use super::World;
use super::excuses::Excuse;
use super::queue::Nanos;
use crate::invariants::{Rule, Violation};

#[derive(Debug, Default)]
pub(super) struct Stability {
    disturbed: Nanos,
    /// The machine that must keep leading, and its term.
    leader: Option<(usize, u64)>,
}

impl Stability {
    /// Records a legitimate reason for an election.
    pub(super) fn disturb(&mut self, now: Nanos) {
        self.disturbed = now;
    }
}

impl World {
    pub(super) fn check_stability(&mut self, running: &[Option<Status>]) {
        let now = self.queue.now();
        if self.is_any_excused(Excuse::LossyLinks) || self.is_any_excused(Excuse::Replacement) {
            self.stability.disturb(now);
        }
        let calm_since = self.health.faultless_since().unwrap_or(now).max(self.stability.disturbed);
        if Duration::from_nanos(now - calm_since) < Bound::Settling.under(&Faults::default()) {
            self.stability.leader = None;
            return;
        }
        let leading_term = |place: usize| {
            running[place].as_ref().filter(|status| status.role == Role::Leader).map(|status| status.term)
        };
        match self.stability.leader {
            Some((place, term)) if leading_term(place) != Some(term) => {
                let what = format!("n{} no longer leads term {term}, although no node has a fault", place + 1);
                self.fail(Violation::new(Rule::A5, format!("{what}; {}", self.describe_nodes())));
            }
            Some(_) => {}
            None => self.stability.leader = self.leader().and_then(|place| Some((place, leading_term(place)?))),
        }
    }
}
