//! A node reports its start to systemd, unless it cannot start. `packaging/test` runs the unit itself.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Stdio;

use nix::sys::signal::Signal;
use tokio::net::UnixDatagram;
use tokio::process::Command;

use crate::damage::copy;
use crate::kit::{Cluster, TEST_TIMEOUT, free_addresses, program, until};

#[derive(Debug, PartialEq)]
enum Start {
    Reported,
    Failed(i32),
}

/// Runs n1 until it reports its start or exits. It has the first of the founders' addresses.
async fn start(data: &Path, addresses: &[String], flags: &[&str]) -> Start {
    let folder = tempfile::tempdir().unwrap();
    let socket_path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&socket_path).unwrap();

    let peers: Vec<_> = (1..).zip(addresses).map(|(n, address)| format!("n{n}={address}")).collect();
    let mut command = Command::from(program());
    command.args(["--id", "n1", "--listen", &addresses[0], "--peers", &peers.join(",")]);
    command.arg("--data").arg(data).args(flags).env("NOTIFY_SOCKET", socket_path);
    let mut node = command.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();

    let mut message = [0; 64];
    tokio::select! {
        length = socket.recv(&mut message) => {
            assert_eq!(&message[..length.unwrap()], b"READY=1\n");
            node.kill().await.unwrap();
            Start::Reported
        }
        status = node.wait() => {
            let unread = socket.into_std().unwrap().recv(&mut message);
            assert_eq!(unread.unwrap_err().kind(), ErrorKind::WouldBlock);
            Start::Failed(status.unwrap().code().unwrap())
        }
        () = tokio::time::sleep(TEST_TIMEOUT) => panic!("the node has neither reported its start nor exited"),
    }
}

#[tokio::test]
async fn the_first_founder_reports_its_start() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(start(folder.path(), &free_addresses(3), &[]).await, Start::Reported);
}

#[tokio::test]
async fn a_locked_or_damaged_folder_fails_the_start() {
    let mut cluster = Cluster::start(1, &[]).await;
    let data = cluster.folder.path().join("n1");
    assert_eq!(start(&data, &free_addresses(1), &[]).await, Start::Failed(2));

    cluster.nodes[0].signal(Signal::SIGTERM);
    cluster.nodes[0].ended();
    assert_eq!(start(&data, cluster.client.endpoints(), &[]).await, Start::Reported);

    fs::remove_dir_all(data.join("db")).unwrap();
    assert_eq!(start(&data, cluster.client.endpoints(), &[]).await, Start::Failed(3));
}

#[tokio::test]
async fn a_node_that_lost_data_starts_only_to_wait_for_its_replacement() {
    let mut cluster = Cluster::start(3, &[]).await;
    let addresses = cluster.client.endpoints().to_vec();
    let outdated = cluster.folder.path().join("outdated");
    cluster.nodes[0].kill();
    copy(&cluster.folder.path().join("n1"), &outdated);

    let starts = cluster.folder.path().join("n2/starts");
    let before = fs::read(&starts).unwrap();
    cluster.nodes[0].start();
    cluster.ready().await;
    until("n2 to meet the newer n1", async || fs::read(&starts).unwrap() != before).await;

    // n2 must not be the leader. A leader's heartbeat could arrive before its rejection, and gives another exit code.
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.nodes[1].start();
    until("n2 to restart", async || cluster.at(1).status().await.is_ok()).await;

    // The node loads this folder without an error. Only n2 is certain to know that it is outdated.
    assert_eq!(start(&outdated, &addresses, &[]).await, Start::Failed(2));

    let empty = cluster.folder.path().join("empty");
    assert_eq!(start(&empty, &addresses, &[]).await, Start::Failed(2));
    assert_eq!(start(&empty, &addresses, &["--join", &addresses[1]]).await, Start::Reported);
}
