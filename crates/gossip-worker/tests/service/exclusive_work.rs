//! `gossipctl work` on a cluster whose leaders are paused.

use std::fs;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::kit::{Cluster, RUN, until};

/// A file lock detects overlaps: the kernel holds it until the script's last process has exited.
#[tokio::test]
async fn two_scripts_never_hold_one_shard_while_leaders_are_paused_and_workers_killed() {
    const HOLD: &str = "trap '' TERM; exec 9> lock; flock -n 9 || echo $GOSSIP_FENCE >> overlaps
        echo $GOSSIP_FENCE $GOSSIP_WORKER >> holders; sleep 600";
    let cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let file = |name| fs::read_to_string(cluster.folder.path().join(name)).unwrap_or_default();
    let start = |number: usize| {
        let mut command = tokio::process::Command::from(gossip_programs::command("gossipctl"));
        command.args(["work", RUN, "--lease", "2s", "--worker", &number.to_string(), "--", "sh", "-c", HOLD]);
        command.env("GOSSIP_ENDPOINTS", cluster.client.endpoints().join(",")).current_dir(cluster.folder.path());
        command.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap()
    };
    let mut workers = vec![start(0), start(1)];
    until("a holder", async || !file("holders").is_empty()).await;
    for fault in [Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGKILL, Signal::SIGSTOP] {
        workers.push(start(workers.len()));
        let leader = &cluster.nodes[cluster.leader().await];
        let holders = file("holders");
        let holder: usize = holders.split_whitespace().last().unwrap().parse().unwrap();
        leader.signal(Signal::SIGSTOP);
        kill(Pid::from_raw(workers[holder].id().unwrap().cast_signed()), fault).unwrap();
        until("the next holder", async || file("holders") != holders).await;
        leader.signal(Signal::SIGCONT);
    }
    assert_eq!(file("overlaps"), "", "{}", file("holders"));
}
