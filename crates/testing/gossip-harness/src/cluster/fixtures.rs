//! Real nodes for tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use gossip_client::{Amounts, Client};
use gossip_programs::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Cluster, Plan};

/// Notes the pid and the address of a starting node.
const NOTES_NODE: &str = r#"if [ "$3" = --listen ]; then echo $$ >"$0.pid"; printf %s "$4" >"$0.address"; fi"#;

/// A program in `folder` that runs these shell commands, and then the node's binary with the arguments `"$@"`.
pub(crate) fn wrapper(folder: &Path, commands: &str) -> PathBuf {
    let path = folder.join("wrapper");
    let worker = gossip_programs::path("gossip-worker");
    let script = format!("#!/bin/sh\n{NOTES_NODE}\n{commands}\nexec '{}' \"$@\"\n", worker.display());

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

/// Signals the last node that the wrapper in `folder` has started. Its cluster does not expect that.
pub(crate) fn signal(folder: &Path, signal: Signal) {
    let pid = std::fs::read_to_string(folder.join("wrapper.pid")).unwrap();
    kill(Pid::from_raw(pid.trim().parse().unwrap()), signal).unwrap();
}

/// Kills a cluster's only node with [`signal`], and waits until it has exited.
pub(crate) fn crash(cluster: &mut Cluster, folder: &Path) {
    signal(folder, Signal::SIGKILL);
    until("the node's exit", || !cluster.is_up(0));
}

/// Makes the cluster reject each further run of this tenant.
pub(crate) async fn forbid_runs(client: &Client, tenant: &str) {
    let quota = Amounts { bytes: None, shards: None, runs: Some(1) };
    let client = client.for_tenant(tenant);
    client.create_run(client.op_id(), "last", Vec::new()).await.unwrap();
    client.set_quotas(client.op_id(), Some(tenant), quota, None).await.unwrap();
}
