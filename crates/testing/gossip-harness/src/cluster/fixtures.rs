//! Real nodes for tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use gossip_client::{Amounts, Client};

use super::{Cluster, Plan};

/// A program in `folder` that runs these shell commands, and then the node's binary with the arguments `"$@"`.
pub(crate) fn wrapper(folder: &Path, commands: &str) -> PathBuf {
    let path = folder.join("wrapper");
    let worker = gossip_programs::path("gossip-worker");
    let script = format!("#!/bin/sh\n{commands}\nexec '{}' \"$@\"\n", worker.display());

    // If this process opened the file, a child that another test forks could keep it busy.
    let write = r#"printf %s "$1" >"$0" && chmod +x "$0""#;
    assert!(Command::new("sh").args(["-c", write]).arg(&path).arg(script).status().unwrap().success());
    path
}

/// Starts nodes behind a [`wrapper`], with their logs in `folder`.
pub(crate) async fn start(nodes: usize, folder: &Path, commands: &str) -> Cluster {
    let plan = Plan {
        nodes,
        binary: wrapper(folder, commands),
        older: None,
        mutant: None,
        tls: false,
        hold_level: None,
        records_syncs: false,
        fault_points: false,
        variables: Vec::new(),
        backup: None,
        logs: folder.to_owned(),
    };
    Cluster::start(plan).await.unwrap()
}

/// Makes the cluster reject each further run of this tenant.
pub(crate) async fn forbid_runs(client: &Client, tenant: &str) {
    let quota = Amounts { bytes: None, shards: None, runs: Some(1) };
    let client = client.for_tenant(tenant);
    client.create_run(client.op_id(), "last", Vec::new()).await.unwrap();
    client.set_quotas(client.op_id(), Some(tenant), quota, None).await.unwrap();
}
