//! Changing quotas, and the warnings before they are full.

use serde_json::json;

use super::Node;

#[test]
fn quotas_are_changed_for_the_named_scope() {
    let node = Node::start();
    node.json("run create r");
    node.json("quota set --cluster --bytes 1GiB");
    node.json("quota set --every-tenant --runs 7");
    node.json("quota set default --bytes 1.5MiB --shards 20 --runs 1");
    let quotas = node.json("quota");
    assert_eq!((&quotas["cluster_quota"], &quotas["tenant_default"]["runs"]), (&json!(1 << 30), &json!(7)));
    let tenant = &quotas["tenants"][0];
    assert_eq!(tenant["quota"], json!({ "bytes": 3 << 19, "shards": 20, "runs": 1 }));
    assert_eq!(tenant["used"]["bytes"], node.json("run get r")["bytes"]);
    assert!(node.ctl("quota").out.contains(" KiB of 1.5 MiB  0 of 20"), "{:?}", node.ctl("quota"));
    assert_eq!(node.ctl("--json run create s").error()["reason"], json!("LIMIT_EXCEEDED"));

    for wrong in [
        "--runs 5",
        "--tenant default --runs 5",
        "default",
        "default --every-tenant --runs 5",
        "--cluster --runs 5",
        "default --runs 0",
        "default --bytes 5parsecs",
        "default --bytes 99999999999TiB",
    ] {
        assert_eq!(node.ctl(&format!("quota set {wrong}")).code, 254, "{wrong}");
    }
    node.json("quota set default --runs default");
    assert_eq!(node.json("quota")["tenants"][0]["quota"], json!({ "bytes": 3 << 19, "shards": 20, "runs": 7 }));
}

#[test]
fn run_create_warns_from_four_fifths_of_each_quota() {
    let node = Node::start();
    node.json("quota set default --runs 5 --shards 1");
    for run in ["a", "b", "c"] {
        assert_eq!(node.ctl(&format!("run create {run}")).err, "");
    }
    let fourth = node.ctl("run create d");
    assert!(fourth.code == 0 && fourth.err.contains("80 % of its quota of runs (4 of 5)"), "{fourth:?}");

    node.json("shard register a s:..");
    node.json("quota set default --bytes 25KiB");
    node.json("quota set --cluster --bytes 25KiB");
    let warnings = node.json("run create e")["warnings"].to_string();
    for remedy in ["default --bytes", "default --shards", "default --runs", "--cluster --bytes"] {
        assert!(warnings.contains(remedy), "{remedy}: {warnings}");
    }
}
