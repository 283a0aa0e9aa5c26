//! Compares the nodes' states after the load.

use std::time::Duration;

use gossip_check::judge::{Checker, Validity};
use gossip_client::{Agreement, Client, Comparison, Error, Options};
use gossip_testkit::record::result::Check;

use crate::cluster::Cluster;

/// How long the comparison is repeated while it has no verdict.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// `None` for a single node.
pub(super) async fn compare(cluster: &Cluster) -> Option<Checker> {
    let endpoints: Vec<String> = cluster.nodes.iter().map(|node| node.address.to_string()).collect();
    if endpoints.len() < 2 {
        return None;
    }
    let options = Options { deadline: TIME_LIMIT, ..Options::default() };
    let compared = async { Client::lazy_tls(endpoints, options, cluster.tls.clone())?.compare_states().await };
    Some(judge(compared.await))
}

pub(super) fn judge(compared: Result<Comparison, Error>) -> Checker {
    let (verdict, detail) = match compared {
        Ok(comparison) => match comparison.agreement() {
            Agreement::Equal => (Validity::True, comparison.to_string()),
            Agreement::Different => (Validity::False, comparison.to_string()),
            Agreement::Unknown(_) => (Validity::Unknown, comparison.to_string()),
        },
        Err(error) => (Validity::Unknown, format!("cannot compare: {error}")),
    };
    Checker::new(Check::Digest.id(), verdict, detail)
}
