//! Transfers the leadership, and checks the response.

use gossip_testkit::record::finding::{NodeCheck, NodeFailure};

use super::Cluster;

impl Cluster {
    /// Asks the leader to hand over to the next node. Returns `None` if a call fails, as it may under faults.
    pub async fn transfer_leadership(&self) -> Option<Result<(), NodeFailure>> {
        let from = self.leader().await?;
        let to = Some((from + 1) % self.nodes.len()).filter(|to| *to != from)?;
        let name = &self.nodes[to].name;
        let before = self.direct(from).status().await.ok().filter(|status| status.leader == status.node)?;
        let reported = self.direct(from).transfer_leader(Some(name)).await.ok()?;
        // The new leader may have been replaced already, but its term cannot fall.
        let after = self.direct(to).status().await.ok()?;
        Some(Self::check_transfer(name, &reported, [before.term, after.term]))
    }

    /// Checks the leader that a transfer to `name` has reported, and the terms around it.
    pub(crate) fn check_transfer(name: &str, reported: &str, [before, after]: [u64; 2]) -> Result<(), NodeFailure> {
        if reported == name && after > before {
            return Ok(());
        }

        let outcome = format!("succeeded with the leader {reported:?}, and {name} is in term {after}");
        let message = format!("a transfer to {name} in term {before} {outcome}");
        Err(NodeFailure::of(NodeCheck::Transfers, message))
    }
}
