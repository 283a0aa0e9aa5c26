//! Finds the new addresses of members that this node cannot reach.
//!
//! The node tries its `--join` addresses, and the addresses of the nodes that have connected to it. If it cannot reach
//! a leader, it also fetches the member list from each node that responds, and tries the addresses in that list.
//! Only this node uses the results. They are not written to the log.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use gossip_core::consensus::{Member, NodeId};

use crate::bootstrap::discover::members_at;
use crate::config::Settings;
use crate::driver::{Handle, StatusPage};
use crate::transport::{Addresses, Local, Outbound, node_id_at};

const INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct Search {
    seeds: Vec<String>,
    /// This node's address according to its flags.
    own_address: String,
    core: Handle,
    local: Local,
    addresses: Addresses,
    outbound: Arc<Mutex<Outbound>>,
}

impl Search {
    pub(crate) fn new(
        settings: &Settings,
        core: Handle,
        local: Local,
        addresses: Addresses,
        outbound: Arc<Mutex<Outbound>>,
    ) -> Self {
        let seeds = settings.cluster.seeds.clone();
        Search { seeds, own_address: settings.address.clone(), core, local, addresses, outbound }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        for round in 0_u64.. {
            tokio::time::sleep(INTERVAL).await;
            let Some(page) = self.core.status().await else { return };
            let members = &page.members.nodes;
            // A node may hear from a leader whose new address it does not know, and then cannot respond.
            let is_lost = !page.status.leader.is_some_and(|leader| self.reaches(leader));

            // The others may have found this node before it noticed anything, so it also checks once after its start.
            if !self.seeds.is_empty() && (is_lost || round == 0) {
                self.advertise_if_moved(&page).await;
            }
            if is_lost {
                self.find_cluster(members).await;
            } else if members.iter().any(|member| !self.reaches(member.id)) {
                self.find_members(members).await;
            }
        }
    }

    fn outbound(&self) -> MutexGuard<'_, Outbound> {
        self.outbound.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reaches(&self, node: NodeId) -> bool {
        self.outbound().is_connected(node)
    }

    fn linked_addresses(&self, members: &[Member]) -> BTreeSet<String> {
        let linked = members.iter().filter(|member| member.id != self.local.id && self.reaches(member.id));
        linked.map(|member| self.addresses.of(member).to_string()).collect()
    }

    /// Starts to advertise this node's configured address, unless the node responds at its recorded one.
    async fn advertise_if_moved(&self, page: &StatusPage) {
        let is_there = match page.members.nodes.iter().find(|member| member.id == self.local.id) {
            Some(member) if member.address == self.own_address => true,
            Some(member) => node_id_at(&member.address, &self.local).await == Ok(self.local.id),
            None => false,
        };
        if !is_there && self.addresses.own().is_none() {
            self.addresses.declare(&self.own_address);
        }
    }

    /// Tries each known address to which no link is open. Returns those of this cluster's nodes.
    async fn find_members(&self, members: &[Member]) -> Vec<String> {
        let linked = self.linked_addresses(members);
        let known: BTreeSet<String> = self.seeds.iter().cloned().chain(self.addresses.of_callers()).collect();
        let found = join_all(known.difference(&linked).map(|address| self.try_address(address))).await;
        found.into_iter().flatten().collect()
    }

    /// Also tries the addresses that the reachable members know.
    async fn find_cluster(&self, members: &[Member]) {
        let mut reachable = self.linked_addresses(members);
        reachable.extend(self.find_members(members).await);

        for address in reachable {
            let Ok(listed) = members_at(&address, &self.local, &self.core).await else { continue };
            let (known, added): (Vec<Member>, Vec<Member>) =
                listed.into_iter().partition(|listed| members.iter().any(|member| member.id == listed.id));
            self.outbound().connect(&added);

            let missing = known.iter().filter(|member| !self.reaches(member.id));
            join_all(missing.map(|member| self.try_address(&member.address))).await;
        }
    }

    /// Uses this address if it leads to a member without a link. Returns it if it leads to any other member.
    async fn try_address(&self, address: &str) -> Option<String> {
        let outcome = node_id_at(address, &self.local).await;
        let node = outcome.inspect_err(|problem| tracing::debug!(address, problem, "found no member here")).ok()?;
        if !self.reaches(node) {
            self.addresses.hint(node, address);
        }
        (node != self.local.id).then(|| address.to_owned())
    }
}
