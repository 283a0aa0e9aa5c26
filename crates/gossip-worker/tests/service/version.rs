//! `--version` and `gossipctl status` identify the build.

use gossip_core::level::Level;

use crate::kit::{Cluster, gossipctl, run_to_end};

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_the_version_that_the_node_prints() {
    let printed = String::from_utf8(run_to_end(&["--version"]).stdout).unwrap();
    let version = printed.strip_prefix("gossip-worker ").unwrap();
    assert!(version.starts_with(env!("CARGO_PKG_VERSION")), "{printed}");
    assert!(version.ends_with(&format!(", max level {}\n", Level::NEWEST.0)), "{printed}");

    let cluster = Cluster::start(1, &[]).await;
    let status = String::from_utf8(gossipctl(&[cluster.nodes[0].address.clone()], &["status"]).stdout).unwrap();
    assert!(status.contains("VERSION") && status.contains(version.trim()), "{status}");
}
