//! State digests, and `gossipctl digest`.

use std::time::Duration;

use gossip_client::Agreement;
use serde_json::Value;

use crate::kit::{Cluster, TEST_TIMEOUT, gossipctl, retried};
use crate::membership::Load;

/// The exit code and the result of `gossipctl digest`, which gets only one node's address.
fn digest(cluster: &Cluster, timeout: &str) -> (Option<i32>, Value) {
    let output = gossipctl(&[cluster.nodes[0].address.clone()], &["digest", "--json", "--timeout", timeout]);
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_agree_under_load_and_after_a_restart_and_a_missing_node_prevents_the_verdict() {
    let mut cluster = Cluster::start(3, &["--snapshot-entries", "100"]).await;
    cluster.prepare(1).await;
    let load = Load::start(&cluster).await;
    load.more(120).await;
    let busy = cluster.client.compare_states().await.unwrap();
    assert_eq!(busy.agreement(), Agreement::Equal, "{busy}");
    load.more(1).await;
    load.stop().await;

    let node = cluster.at(0);
    let last = retried(async || node.status().await).await.unwrap().applied_index;
    let past = node.digest(1, TEST_TIMEOUT).await.unwrap();
    let future = node.digest(last + 1_000, Duration::from_millis(10)).await.unwrap();
    assert!(past.digest.is_empty() && future.digest.is_empty(), "{past:?} {future:?}");

    cluster.nodes[2].kill();
    cluster.leader().await;
    // Without a leader, the command fails before it has a result.
    let (code, result) = (0..20).map(|_| digest(&cluster, "1s")).find(|(_, result)| !result.is_null()).unwrap();
    assert_eq!((code, result["verdict"].as_str()), (Some(8), Some("unknown")), "{result}");
    assert!(result["nodes"][2]["error"].is_string(), "{result}");

    cluster.nodes[2].start();
    cluster.ready().await;
    let (code, result) = digest(&cluster, "60s");
    assert_eq!((code, result["verdict"].as_str()), (Some(0), Some("equal")), "{result}");
    let earlier = &busy.nodes[0].response.as_ref().unwrap().digest;
    let earlier: String = earlier.iter().map(|byte| format!("{byte:02x}")).collect();
    assert!(result["nodes"][2]["digest"].as_str().is_some_and(|digest| digest.len() == 64 && digest != earlier));
}

#[tokio::test]
async fn flags_without_their_usual_effect_cause_a_warning() {
    let cluster = Cluster::start(3, &["--election-timeout-ms", "1000"]).await;
    cluster.settled().await;
    let run = |flags: &[&str]| gossipctl(cluster.client.endpoints(), &[&["digest"], flags].concat());
    assert_eq!(run(&[]).stderr, b"");
    for flag in [&["--stale"][..], &["--node", &cluster.nodes[0].address], &["--at-least", "1"], &["--tenant", "t"]] {
        let output = run(flag);
        assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains(flag[0]), "{output:?}");
    }
    let output = run(&["--stale", "--json"]);
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(output.stderr.is_empty() && result["warnings"][0].as_str().unwrap().starts_with("--stale"), "{output:?}");
}
