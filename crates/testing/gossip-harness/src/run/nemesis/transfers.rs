//! Transfers the leadership while the nodes' clocks are skewed, so that leases pass from one clock to another.

use gossip_check::faults::Fault;
use gossip_testkit::record::coverage::TRANSFER;
use gossip_testkit::record::finding::NodeFailure;
use tokio::time::timeout;

use super::{Nemesis, STEP_TIMEOUT_UNDER_FAULTS, edn};
use crate::cluster::Cluster;

impl Nemesis {
    /// The wrong responses to transfers.
    pub fn violations(&self) -> &[NodeFailure] {
        &self.wrong_transfers
    }

    /// Does nothing during another fault: a transfer to a faulty node causes an outage that no bound allows for.
    pub(super) async fn transfer_leadership(&mut self, cluster: &mut Cluster) {
        let has_link_fault = self.client_fault.is_some() || self.narrow_links.is_some();
        if has_link_fault || self.is_disturbed(cluster) {
            return;
        }
        // Invariant A5 allows an election after a custom step.
        self.recorder.nemesis(Fault::Custom.start(), edn("{:name :transfer :nodes [] :effects []}"), None);
        match timeout(STEP_TIMEOUT_UNDER_FAULTS, cluster.transfer_leadership()).await {
            Ok(Some(Ok(()))) => self.coverage.checked(TRANSFER),
            Ok(Some(Err(violation))) => self.wrong_transfers.push(violation),
            Ok(None) | Err(_) => {}
        }
    }
}
