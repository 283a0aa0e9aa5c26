//! Starts the faults of links, and checks that they affected traffic.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::time::Duration;

use gossip_check::history::Value;
use gossip_programs::link::{LinkState, Rule};
use gossip_testkit::schedule::{Action, ClientFault, LinkFault, PartitionShape, node_name};

use super::{Nemesis, edn, names};
use crate::cluster::{Cluster, link_state};

/// An active link fault, and the value of its links' effect counter when it began.
#[derive(Clone, Debug)]
pub(super) struct OnLinks {
    value: Value,
    hit: EffectCounter,
    before: u64,
}

/// Where the effects of a link fault are counted.
#[derive(Clone, Debug)]
enum EffectCounter {
    /// Counted on these links between nodes, as (from, to) pairs.
    Peers(BTreeSet<(usize, usize)>),
    /// Counted on all links between nodes.
    AllPeers,
    /// Counted on the link between clients and this node.
    Clients(usize),
    /// Counted as requests that were sent twice and got a response.
    Duplicates,
}

impl Nemesis {
    /// The current value of the fault's effect counter.
    fn effects(&self, hit: &EffectCounter, cluster: &Cluster) -> u64 {
        match hit {
            EffectCounter::Peers(links) => cluster.wiring.effects(|from, to| links.contains(&(from, to))),
            EffectCounter::AllPeers => cluster.wiring.effects(|_, _| true),
            EffectCounter::Clients(node) => cluster.wiring.client_effects(*node),
            EffectCounter::Duplicates => self.duplicates.counts()[1],
        }
    }

    fn on_links(&self, value: Value, hit: EffectCounter, cluster: &Cluster) -> OnLinks {
        OnLinks { before: self.effects(&hit, cluster), value, hit }
    }

    /// Records a fault as failed if it had no visible effect.
    pub(super) fn check_effect(&mut self, f: &str, fault: Option<OnLinks>, cluster: &Cluster) {
        let Some(OnLinks { value, hit, before }) = fault else { return };
        if self.effects(&hit, cluster) == before {
            let detail = match hit {
                EffectCounter::Duplicates => "no duplicate request got a response",
                EffectCounter::Peers(_) | EffectCounter::AllPeers | EffectCounter::Clients(_) => {
                    "no traffic was dropped or delayed"
                }
            };
            self.miss(f, value, "no-effect", detail);
        }
    }

    pub(super) fn start_partition(&mut self, cut: &PartitionShape, how: LinkFault, cluster: &mut Cluster) -> Value {
        let links = cut.links(cluster.nodes.len());
        let value = edn(&cut.recorded_edn(how, cluster.nodes.len()));
        self.partition = Some(self.on_links(value.clone(), EffectCounter::Peers(links.clone()), cluster));
        cluster.wiring.set_peers(link_state(how), |from, to| links.contains(&(from, to)));
        value
    }

    pub(super) fn start_client_fault(&mut self, node: usize, fault: ClientFault, cluster: &mut Cluster) -> Value {
        let (forward, backward) = match fault {
            ClientFault::LoseAnswers => (LinkState::Pass, LinkState::Drop),
            ClientFault::DelayAnswers { millis } => (LinkState::Pass, LinkState::Delay(Duration::from_millis(millis))),
            ClientFault::Hang => (LinkState::Drop, LinkState::Drop),
            ClientFault::Duplicate => (LinkState::Pass, LinkState::Pass),
        };
        let value = edn(&format!("{{:node {:?} :how {}}}", node_name(node), fault.edn()));
        let hit =
            if fault == ClientFault::Duplicate { EffectCounter::Duplicates } else { EffectCounter::Clients(node) };
        self.client_fault = Some(self.on_links(value.clone(), hit, cluster));
        if fault == ClientFault::Duplicate {
            self.duplicates.set(true);
        } else {
            cluster.wiring.set_client(node, Rule { forward, backward });
        }
        value
    }

    pub(super) fn narrow_links(&mut self, rate: u64, cluster: &Cluster) -> Value {
        let all: Vec<usize> = (0..cluster.nodes.len()).collect();
        let value = edn(&Action::NarrowLinks(rate).value()).with("nodes", names(&all));
        self.narrow_links = Some(self.on_links(value.clone(), EffectCounter::AllPeers, cluster));
        cluster.wiring.set_bandwidth(NonZeroU64::new(rate));
        value
    }
}
