//! The metrics that consensus updates on each turn of its loop. They are looked up only once,
//! because a lookup costs far more than an update.

use gossip_core::consensus::{Members, Role, Status};
use metrics::{Gauge, Histogram, gauge, histogram};

#[derive(Debug)]
pub(super) struct Meters {
    batch_inputs: Histogram,
    level: Gauge,
    term: Gauge,
    commit_index: Gauge,
    applied_index: Gauge,
    is_leader: Gauge,
    voters: Gauge,
    healthy_voters: Gauge,
    in_flight: Gauge,
    waiters: Gauge,
}

impl Meters {
    /// The recorder must already be installed.
    pub(super) fn new() -> Self {
        Meters {
            batch_inputs: histogram!("gossip_core_batch_inputs"),
            level: gauge!("gossip_level"),
            term: gauge!("gossip_raft_term"),
            commit_index: gauge!("gossip_raft_commit_index"),
            applied_index: gauge!("gossip_raft_applied_index"),
            is_leader: gauge!("gossip_raft_is_leader"),
            voters: gauge!("gossip_voters"),
            healthy_voters: gauge!("gossip_healthy_voters"),
            in_flight: gauge!("gossip_requests_in_flight"),
            waiters: gauge!("gossip_waiters"),
        }
    }

    pub(super) fn record_batch(&self, inputs: usize) {
        self.batch_inputs.record(inputs as f64);
    }

    pub(super) fn update(&self, status: &Status, members: &Members, healthy_voters: Option<usize>) {
        self.level.set(status.level.0);
        self.term.set(status.term as f64);
        self.commit_index.set(status.commit as f64);
        self.applied_index.set(status.applied as f64);
        self.is_leader.set(u8::from(status.role == Role::Leader));
        self.voters.set(members.nodes.iter().filter(|member| member.voter).count() as f64);
        self.healthy_voters.set(healthy_voters.unwrap_or(0) as f64);
        self.in_flight.set(status.in_flight as f64);
        self.waiters.set(status.waiters as f64);
    }
}
