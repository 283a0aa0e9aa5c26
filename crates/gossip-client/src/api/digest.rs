//! Compares the states of a cluster's nodes by their digests.

use std::fmt;
use std::time::Duration;

use futures::future::join_all;
use gossip_proto::v1;
use tokio::time::{Instant, sleep};

use crate::api::cluster::Member;
use crate::call::retry::Kind;
use crate::client::Client;
use crate::error::Error;
use crate::values::convert::millis;
use crate::values::types::Consistency;

pub use gossip_proto::v1::DigestResponse as NodeDigest;

/// How long a node may take to reach the chosen index before another one is chosen.
const WAIT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The verdict of [`Client::compare_states`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// All members have the same state.
    Equal,
    /// At least two members have different states.
    Different,
    /// No difference was found, but not all members could be compared, for this reason.
    Unknown(String),
}

/// One member's part of a [`Comparison`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ComparedNode {
    /// The member's name.
    pub node: String,
    /// Its response, or why there is none.
    pub response: Result<NodeDigest, String>,
}

/// The digests of all members at one log index.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Comparison {
    /// The log index.
    pub index: u64,
    /// The members, sorted by Raft id.
    pub nodes: Vec<ComparedNode>,
}

impl ComparedNode {
    fn digest(&self) -> Option<&NodeDigest> {
        self.response.as_ref().ok().filter(|response| !response.digest.is_empty())
    }

    /// Why the member has no digest at `index`.
    fn problem(&self, index: u64) -> Option<String> {
        let node = &self.node;
        match &self.response {
            Err(problem) => Some(format!("{node}: {problem}")),
            Ok(_) if self.digest().is_some() => None,
            Ok(response) => Some(format!("{node} was at entry {}, not {index}", response.applied_index)),
        }
    }
}

impl Comparison {
    /// The verdict. Digests of different builds are not compared.
    pub fn agreement(&self) -> Agreement {
        let digests: Vec<&NodeDigest> = self.nodes.iter().filter_map(ComparedNode::digest).collect();
        let pairs = || digests.iter().flat_map(|a| digests.iter().map(move |b| (*a, *b)));
        if pairs().any(|(a, b)| (&a.cluster_id, &a.build) == (&b.cluster_id, &b.build) && a.digest != b.digest) {
            return Agreement::Different;
        }
        let mut problems: Vec<String> = self.nodes.iter().filter_map(|node| node.problem(self.index)).collect();
        if let Some((a, b)) = pairs().find(|(a, b)| a.build != b.build) {
            problems.push(format!("{} runs {}, but {} runs {}", a.node, a.build, b.node, b.build));
        }
        if let Some((a, b)) = pairs().find(|(a, b)| a.cluster_id != b.cluster_id) {
            problems.push(format!("{} and {} belong to different clusters", a.node, b.node));
        }
        if self.nodes.len() < 2 {
            problems.push("the cluster has only one node".into());
        }
        if problems.is_empty() { Agreement::Equal } else { Agreement::Unknown(problems.join("; ")) }
    }

    /// The highest index that a member had applied, if it missed the chosen one.
    fn overshoot(&self) -> Option<u64> {
        let missed = self.nodes.iter().filter_map(|node| node.response.as_ref().ok()).filter(|r| r.digest.is_empty());
        missed.map(|response| response.applied_index).filter(|applied| *applied > self.index).max()
    }
}

/// One sentence with the verdict.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.index;
        match self.agreement() {
            Agreement::Equal => write!(f, "all {} nodes have the same state at entry {index}", self.nodes.len()),
            Agreement::Unknown(reason) => write!(f, "cannot compare: {reason}"),
            Agreement::Different => {
                let short = |response: &NodeDigest| -> String {
                    response.digest.iter().take(4).map(|byte| format!("{byte:02x}")).collect()
                };
                let digests =
                    self.nodes.iter().filter_map(|node| Some(format!("{} {}", node.node, short(node.digest()?))));
                write!(f, "the states differ at entry {index}: {}", digests.collect::<Vec<_>>().join(", "))
            }
        }
    }
}

impl Client {
    /// Returns the digest of a node's state just after log entry `index`. The node waits for that entry for up to
    /// `wait`. To choose the node, use `client.pinned("host:port").digest(…)`.
    ///
    /// # Errors
    /// `OVERLOADED` while the node computes another digest.
    pub async fn digest(&self, index: u64, wait: Duration) -> Result<NodeDigest, Error> {
        // A large state takes longer than a usual attempt may.
        let time = self.options().deadline.saturating_add(wait);
        self.with_times(time, time).unary(Kind::Read, v1::DigestRequest { index, wait_ms: millis(wait) }).await
    }

    /// Compares the states of all members at one log index, also under load. It tries again until the client's
    /// deadline while it has no verdict.
    ///
    /// # Errors
    /// The members cannot be listed, because no majority responds or the caller lacks the role.
    pub async fn compare_states(&self) -> Result<Comparison, Error> {
        let begun = Instant::now();
        // How far the log advances until the requests arrive. An idle cluster would never reach a later index.
        let mut lead = 0;
        loop {
            let (members, base) = self.locate_members().await?;
            let index = base.saturating_add(lead);
            let responses = join_all(members.iter().map(|member| self.member_digest(member, index))).await;
            let is_final = members.len() < 2 || responses.iter().all(|(_, is_final)| *is_final);
            let comparison = Comparison { index, nodes: responses.into_iter().map(|(node, _)| node).collect() };
            if is_final || comparison.agreement() == Agreement::Different || begun.elapsed() >= self.options().deadline
            {
                return Ok(comparison);
            }
            lead = comparison.overshoot().map_or(lead / 4, |applied| (applied - base).saturating_mul(2));
            sleep(RETRY_DELAY).await;
        }
    }

    /// The members, and the highest index that is known to be applied. A member's address is one of the client's
    /// endpoints if possible, because its own may be unreachable from here.
    async fn locate_members(&self) -> Result<(Vec<Member>, u64), Error> {
        let endpoints = self.endpoints();
        let statuses = join_all(endpoints.iter().map(|endpoint| async { self.pinned(endpoint).status().await })).await;
        // This brings the responding node's member list up to date.
        let applied = self.list_tenants(None, 1, Consistency::Linearizable).await?.applied;
        let mut members = self.members().await?;
        for member in &mut members {
            let mut known = endpoints.iter().zip(&statuses);
            let found = known.find(|(_, status)| status.as_ref().is_ok_and(|status| status.node_id == member.node_id));
            if let Some((endpoint, _)) = found {
                member.address.clone_from(endpoint);
            }
        }
        Ok((members, applied))
    }

    /// Also returns whether another attempt is pointless.
    async fn member_digest(&self, member: &Member, index: u64) -> (ComparedNode, bool) {
        let (response, is_final) = match self.pinned(&member.address).digest(index, WAIT).await {
            Ok(response) if response.node_id != member.node_id => {
                (Err(format!("another node, {}, responds at {}", response.node, member.address)), true)
            }
            Ok(response) => {
                let is_final = !response.digest.is_empty();
                (Ok(response), is_final)
            }
            Err(error) => (Err(format!("{}: {}", error.reason, error.message)), !error.is_passing()),
        };
        (ComparedNode { node: member.node.clone(), response }, is_final)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each member's build and digest.
    fn agreement(nodes: &[(&str, &str)]) -> Agreement {
        let node = |(build, digest): &(&str, &str)| {
            let response = NodeDigest { build: (*build).into(), digest: (*digest).into(), ..NodeDigest::default() };
            ComparedNode {
                node: "n".into(),
                response: if build.is_empty() { Err("no response".into()) } else { Ok(response) },
            }
        };
        Comparison { index: 7, nodes: nodes.iter().map(node).collect() }.agreement()
    }

    #[test]
    fn states_are_equal_only_if_all_members_were_compared_and_differ_only_within_a_build() {
        assert_eq!(agreement(&[("new", "a"), ("new", "a")]), Agreement::Equal);
        assert_eq!(agreement(&[("new", "a"), ("new", "b"), ("", "")]), Agreement::Different);
        for third in [("old", "a"), ("old", "b"), ("new", ""), ("", "")] {
            assert!(matches!(agreement(&[("new", "a"), ("new", "a"), third]), Agreement::Unknown(_)), "{third:?}");
        }
        assert!(matches!(agreement(&[("new", "a")]), Agreement::Unknown(_)));
    }
}
