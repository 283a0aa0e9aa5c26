//! Calls the RPCs that concern nodes. It requests only changes that must be rejected or have no effect,
//! because the real ones belong to the nemesis.

use std::collections::HashMap;
use std::fmt::Debug;
use std::time::Duration;

use futures::future::join_all;
use gossip_proto::v1;
use prost::Message;
use tokio::time::{Instant, sleep};

use super::LEVEL;
use super::values::any;
use super::wire::{Failed, Outcome, Wire};
use crate::calls::NodeAddress;
use crate::record::coverage::{self, TRANSFER};
use crate::rng::Stream;

const INTERVAL: Duration = Duration::from_millis(150);
/// The time between two comparisons of the nodes' states, each of which hashes the whole state on every node.
const DIGEST_INTERVAL: Duration = Duration::from_secs(4);
/// How far ahead of a node the compared entry lies, and how long the nodes wait for it.
const DIGEST_LEAD: u64 = 20;
const DIGEST_WAIT_MS: u64 = 1_500;

const STATUS: &str = "ClusterService/Status";

struct Observer {
    wire: Wire,
    /// The leader of each term, and the name of each Raft id.
    leaders: HashMap<u64, u64>,
    names: HashMap<u64, String>,
}

/// Returns the first wrong response.
pub(super) async fn run(wire: Wire, mut rng: Stream) -> String {
    let mut observer = Observer { wire, leaders: HashMap::new(), names: HashMap::new() };
    let mut compared = Instant::now();
    loop {
        sleep(INTERVAL).await;
        observer.wire.choose_caller(&mut rng);
        let node = if rng.chance(50) { observer.wire.leader() } else { observer.wire.any_node(&mut rng) };
        let outcome = if compared.elapsed() >= DIGEST_INTERVAL {
            compared = Instant::now();
            observer.digests(node).await
        } else {
            observer.probe(node, &mut rng).await
        };
        let name = &observer.wire.nodes[node].name;
        match outcome {
            Err(Failed::Wrong(_, problem)) => return format!("at {name}, {problem}"),
            Err(Failed::Rejected(error)) => return format!("at {name}, a valid call was rejected: {error:?}"),
            Ok(()) | Err(Failed::NotServed | Failed::Unknown) => {}
        }
    }
}

impl Observer {
    async fn probe(&mut self, node: usize, rng: &mut Stream) -> Outcome<()> {
        let NodeAddress { name, address } = self.wire.nodes[node].clone();
        let (absent, op_id) = ("absent".to_owned(), format!("{:032x}", rng.wide()));

        match rng.below(9) {
            0 => self.status(node).await.map(drop),
            1 => self.members(node).await,
            // Only a leader gets as far as these checks, and it is a member.
            2 => {
                let request = v1::TransferLeaderRequest { to: name.clone() };
                let response: v1::TransferLeaderResponse = self.wire.call(node, TRANSFER, &request).await?;
                self.check(TRANSFER, response.leader == name, &response)
            }
            3 => self.rejected(node, TRANSFER, &v1::TransferLeaderRequest { to: absent }, "BAD_CHANGE").await,
            4 => {
                // A member's name, or a new name at a member's address.
                let request = v1::AddNodeRequest { node: if rng.chance(50) { name } else { absent }, address, op_id };
                self.rejected(node, "ClusterService/AddNode", &request, "BAD_CHANGE").await
            }
            5 => {
                let request = v1::RemoveNodeRequest { node: absent, op_id };
                self.rejected(node, "ClusterService/RemoveNode", &request, "BAD_CHANGE").await
            }
            6 => self.undecodable(node, rng).await,
            _ => {
                let cases = [(LEVEL - 1, "LEVEL_UNKNOWN"), (u32::MAX, "BAD_CHANGE")];
                let (level, reason) = *rng.pick(&cases);
                self.rejected(node, "ClusterService/Join", &v1::JoinRequest { node: absent, address, level }, reason)
                    .await
            }
        }
    }

    /// Sends a request whose first field, the tenant, is not UTF-8.
    async fn undecodable(&mut self, node: usize, rng: &mut Stream) -> Outcome<()> {
        let has_tenant = |rpc: &&str| ["RunS", "ShardS", "PoolS", "LockS"].iter().any(|start| rpc.starts_with(start));
        let rpc = any(rng, coverage::entries().filter(has_tenant)).expect("those services have RPCs");
        self.wire.use_operator();
        match self.wire.call::<()>(node, rpc, &vec![0xff_u8]).await {
            Err(Failed::Rejected(error)) if error.reason == "INVALID_ARGUMENT" => self.wire.count(None),
            Ok(()) => return Err(Failed::wrong(format!("{rpc} accepted a request that cannot be decoded"))),
            Err(Failed::Rejected(error)) => {
                return Err(Failed::wrong(format!("{rpc} must be invalid, but has {error:?}")));
            }
            Err(other) => return Err(other),
        }
        Ok(())
    }

    fn check(&self, rpc: &'static str, is_correct: bool, response: &impl std::fmt::Debug) -> Outcome<()> {
        if !is_correct {
            return Err(Failed::wrong(format!("{rpc} has a wrong response: {response:?}")));
        }
        // Only a transfer that changes the leader covers its RPC, and the nemesis requests those.
        self.wire.count((rpc != TRANSFER).then_some(rpc));
        Ok(())
    }

    async fn rejected(
        &mut self,
        node: usize,
        rpc: &'static str,
        request: &(impl Message + Debug),
        reason: &str,
    ) -> Outcome<()> {
        match self.wire.call::<()>(node, rpc, request).await {
            Ok(()) => Err(Failed::wrong(format!("{rpc} succeeded, but must fail with {reason}"))),
            Err(Failed::Rejected(error)) => self.check(rpc, error.reason == reason, &error),
            Err(other) => Err(other),
        }
    }

    fn is_named(&mut self, id: u64, name: &str) -> bool {
        self.names.entry(id).or_insert_with(|| name.into()) == name
    }

    /// A node knows its name, has applied only committed entries, and leads only a term that no other has led.
    async fn status(&mut self, node: usize) -> Outcome<v1::StatusResponse> {
        let status: v1::StatusResponse = self.wire.call(node, STATUS, &()).await?;
        let leads = status.role() == v1::Role::Leader;
        let is_correct = status.node == self.wire.nodes[node].name
            && self.is_named(status.node_id, &status.node)
            && status.applied_index <= status.commit_index
            && status.commit_index <= status.last_index
            && (!leads || *self.leaders.entry(status.term).or_insert(status.node_id) == status.node_id);
        self.check(STATUS, is_correct, &status).map(|()| status)
    }

    /// Members are sorted by id, and an id never gets another name.
    async fn members(&mut self, node: usize) -> Outcome<()> {
        const RPC: &str = "ClusterService/Members";
        let view: v1::MembersResponse = self.wire.call(node, RPC, &()).await?;
        let is_correct = view.node == self.wire.nodes[node].name
            && view.members.is_sorted_by(|a, b| a.node_id < b.node_id)
            && view.members.iter().chain(&view.removed).all(|member| self.is_named(member.node_id, &member.node));
        self.check(RPC, is_correct, &view)
    }

    /// Compares the nodes that reach one entry in time.
    /// A difference may be gone by the end of the run, after a snapshot.
    async fn digests(&mut self, node: usize) -> Outcome<()> {
        const RPC: &str = "ClusterService/Digest";
        let index = self.status(node).await?.applied_index + DIGEST_LEAD;
        let request = v1::DigestRequest { index, wait_ms: DIGEST_WAIT_MS };
        // One node gets two requests, and is too busy for the second.
        let calls = (0..self.wire.nodes.len()).chain([node]).map(|node| {
            let mut wire = self.wire.clone();
            async move { wire.call::<v1::DigestResponse>(node, RPC, &request).await }
        });
        let mut digests = Vec::new();
        for response in join_all(calls).await {
            match response {
                Ok(response) => digests.extend(Some(response).filter(|response| !response.digest.is_empty())),
                Err(Failed::NotServed | Failed::Unknown) => {}
                Err(wrong) => return Err(wrong),
            }
        }
        for (a, b) in digests.iter().zip(digests.iter().skip(1)).filter(|(a, b)| a.build == b.build) {
            if a.digest != b.digest {
                return Err(Failed::wrong(format!("the states of {} and {} differ at entry {index}", a.node, b.node)));
            }
            self.wire.count(Some(RPC));
        }
        Ok(())
    }
}
