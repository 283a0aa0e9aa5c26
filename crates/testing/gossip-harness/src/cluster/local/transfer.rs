//! Transfers the leadership, and checks the response.

use super::Cluster;

impl Cluster {
    /// Asks the leader to hand over to the next node. Returns `None` if a call fails, as it may under faults.
    pub async fn transfer_leadership(&self) -> Option<Result<(), String>> {
        let from = self.leader().await?;
        let to = Some((from + 1) % self.nodes.len()).filter(|to| *to != from)?;
        let name = &self.nodes[to].name;
        let before = self.direct(from).status().await.ok().filter(|status| status.leader == status.node)?;
        let reported = self.direct(from).transfer_leader(Some(name)).await.ok()?;
        // The new leader may have been replaced already, but its term cannot fall.
        let after = self.direct(to).status().await.ok()?;
        if reported == *name && after.term > before.term {
            return Some(Ok(()));
        }
        Some(Err(format!(
            "a transfer to {name} in term {} succeeded with the leader {reported:?}, and {name} is in term {}",
            before.term, after.term
        )))
    }
}
