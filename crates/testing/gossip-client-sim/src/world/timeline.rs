//! Records the injected faults of each step, and what the nodes report about themselves meanwhile.

use gossip_testkit::schedule::Skew;

use super::hosts::Host;
use super::incidents::{INCIDENTS, Incident};
use super::network::{LINK_FAULTS, Network};
use super::nodes::{self, Membership};
use super::stale_views::known_to_clients;
use super::time::{Millis, NodeClock, is_paused, now};

/// The membership and the injected faults of one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Injected {
    pub(crate) membership: Membership,
    pub(crate) is_up: bool,
    /// See [`nodes::Node::steady_process`].
    pub(crate) steady_process: Option<u64>,
    pub(crate) is_paused: bool,
    /// The delay of its syncs, or of one that is still in progress.
    pub(crate) sync_delay: Millis,
}

#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) injected: Injected,
    /// The faults that cannot cause an election.
    pub(crate) is_flooded: bool,
    pub(crate) skew: Skew,
    pub(crate) is_low_on_space: bool,
    pub(crate) has_moved: bool,
    /// The node's own reports.
    pub(crate) is_ready: bool,
    pub(crate) leads: bool,
    pub(crate) voters: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) at: Millis,
    pub(crate) machines: Vec<Machine>,
    /// The links that lose or delay packets, by sender and receiver.
    pub(crate) faulty_links: Vec<(Host, Host)>,
    /// Those since the previous step.
    pub(crate) incidents: Vec<Incident>,
    /// The ready leader with the highest term.
    pub(crate) leader: Option<usize>,
    /// The members that every client knows, if some may not know the others yet.
    pub(crate) known_to_clients: Option<Vec<usize>>,
}

impl Step {
    pub(crate) fn observe(network: &Network) -> Self {
        Step {
            at: now(),
            machines: nodes::all().map(observe_machine).collect(),
            faulty_links: network.faulty_links(),
            incidents: INCIDENTS.take(),
            leader: nodes::leader(),
            known_to_clients: known_to_clients(),
        }
    }
}

fn observe_machine(number: usize) -> Machine {
    let is_paused = is_paused(number);
    let is_ready = nodes::is_ready(number);
    nodes::with(number, |node| Machine {
        injected: Injected {
            membership: node.membership,
            is_up: node.process.is_some(),
            steady_process: node.steady_process(),
            is_paused,
            sync_delay: node.longest_sync_delay(),
        },
        is_flooded: LINK_FAULTS.with_borrow(|faults| faults.flooded.contains(&number)),
        skew: NodeClock::with(number, |clock| clock.skew),
        is_low_on_space: node.is_low_on_space,
        has_moved: node.port != nodes::FIRST_PORT,
        is_ready,
        leads: node.gauge("gossip_raft_is_leader") == 1.0,
        voters: node.gauge("gossip_voters") as usize,
    })
}
