//! `gossipctl` or its node is killed at each step of a command. Running the command again must complete the operation.
//!
//! A proxy between the two counts the chunks of data that it forwards. Each test kills after 1, 2, 3, ... chunks, until the
//! command finishes first.

use std::fs;
use std::process::Stdio;

use gossip_client::Consistency;
use gossip_common::backup::Check;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::kit::{Cluster, Node, RUN, free_addresses, gossipctl, gossipctl_command, retried, until};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Command,
    Node,
}

/// Forwards this many chunks of the first connection. Returns both sockets, so that they stay open.
async fn forward(proxy: &TcpListener, target: &str, chunks: usize) -> std::io::Result<[TcpStream; 2]> {
    let (mut client, _) = proxy.accept().await?;
    let mut node = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let mut request = vec![0; 16 << 10];
    let mut response = vec![0; 16 << 10];
    for _ in 0..chunks {
        let (chunk, receiver) = tokio::select! {
            count = client.read(&mut request) => (&request[..count?], &mut node),
            count = node.read(&mut response) => (&response[..count?], &mut client),
        };
        if chunk.is_empty() {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        receiver.write_all(chunk).await?;
    }
    Ok([client, node])
}

/// Runs a command against the leader, and kills the victim after `chunks`. Returns `false` if the command finished first.
async fn interrupt(cluster: &mut Cluster, args: &[&str], victim: Victim, chunks: usize) -> bool {
    let leader = cluster.leader().await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let command = gossipctl_command(&[proxy.local_addr().unwrap().to_string()], args);
    let mut command = tokio::process::Command::from(command);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let sockets = tokio::select! {
        sockets = forward(&proxy, &cluster.nodes[leader].address, chunks) => sockets,
        _ = child.wait() => return false,
    };
    if victim == Victim::Node {
        cluster.nodes[leader].kill();
        cluster.nodes[leader].start();
    }
    child.kill().await.unwrap();
    sockets.is_ok() && !child.wait().await.unwrap().success()
}

/// Returns the command's output.
fn succeed(cluster: &Cluster, args: &[&str]) -> String {
    let output = gossipctl(cluster.client.endpoints(), &[args, &["--timeout", "60s"]].concat());
    let logs = || cluster.nodes.iter().map(Node::log).collect::<Vec<_>>().join("\n");
    assert!(output.status.success(), "{args:?}: {output:?}\n{}", logs());
    String::from_utf8(output.stdout).unwrap()
}

async fn names(cluster: &Cluster) -> Vec<String> {
    let leader = cluster.long_attempt_at(cluster.leader().await);
    leader.members().await.unwrap().into_iter().map(|member| member.node).collect()
}

/// Three founding members at cluster level 1 or higher, and an address for a fourth node.
async fn start() -> (Cluster, String) {
    let cluster = Cluster::start(3, &[]).await;
    cluster.prepare(500).await;
    until("the level", async || cluster.client.status().await.unwrap().level > 0).await;
    (cluster, free_addresses(1).remove(0))
}

async fn join_as_voter(cluster: &Cluster, address: &str) -> Node {
    let _ = fs::remove_dir_all(cluster.folder.path().join("n4"));
    let node = Node::new(cluster.folder.path(), "n4", address, &["--join", &cluster.client.endpoints().join(",")]);
    let is_voter = async || {
        let members = cluster.client.pinned(address).members().await.unwrap_or_default();
        members.iter().any(|member| member.node == "n4" && member.voter)
    };
    until("the promotion of n4", is_voter).await;
    node
}

/// On a busy machine, chunks merge and the leader may change, so a command can finish early. These steps are always tried.
const MIN_STEPS: usize = 4;

/// Whether `step` was the last one. The first step always kills, because no response has been forwarded by then.
fn is_last(step: usize, was_interrupted: bool) -> bool {
    assert!(was_interrupted || step > 1, "the proxy did not see the command's requests");
    !was_interrupted && step > MIN_STEPS
}

#[tokio::test]
#[ignore = "slow"]
async fn add_and_remove_can_be_repeated_after_a_kill_at_each_step() {
    let (mut cluster, address) = start().await;
    for victim in [Victim::Command, Victim::Node] {
        for step in 1.. {
            let mut was_interrupted = interrupt(&mut cluster, &["add", "n4", &address], victim, step).await;
            succeed(&cluster, &["add", "n4", &address]);
            assert_eq!(names(&cluster).await, ["n1", "n2", "n3", "n4"], "{victim:?} at step {step}");
            was_interrupted |= interrupt(&mut cluster, &["remove", "n4"], victim, step).await;
            succeed(&cluster, &["remove", "n4"]);
            assert_eq!(names(&cluster).await, ["n1", "n2", "n3"], "{victim:?} at step {step}");
            if is_last(step, was_interrupted) {
                break;
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn replace_can_be_repeated_after_a_kill_at_each_step() {
    let (mut cluster, address) = start().await;
    succeed(&cluster, &["add", "n4", &address]);
    // The first iteration replaces a voter. Later ones replace the resulting learner, so the leader can be killed.
    drop(join_as_voter(&cluster, &address).await);
    for victim in [Victim::Command, Victim::Node] {
        for step in 1.. {
            let was_interrupted = interrupt(&mut cluster, &["replace", "n4"], victim, step).await;
            assert!(succeed(&cluster, &["replace", "n4"]).contains(&address));
            assert_eq!(names(&cluster).await, ["n1", "n2", "n3", "n4"], "{victim:?} at step {step}");
            if is_last(step, was_interrupted) {
                break;
            }
        }
    }
    let _n4 = join_as_voter(&cluster, &address).await;
    let run = retried(async || cluster.client.pinned(&address).get_run(RUN, Consistency::Stale).await).await;
    assert_eq!(run.unwrap().value.roots, 500);
}

#[tokio::test]
#[ignore = "slow"]
async fn backup_can_be_repeated_after_a_kill_at_each_step_and_leaves_no_other_file() {
    let (mut cluster, _) = start().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let args = ["backup", file.to_str().unwrap()];
    let assert_complete = || {
        let mut check = Check::default();
        check.feed(&fs::read(&file).unwrap());
        assert_eq!(check.end().unwrap().shards, 500);
    };
    succeed(&cluster, &args);
    for victim in [Victim::Command, Victim::Node] {
        for step in 1.. {
            let was_interrupted = interrupt(&mut cluster, &args, victim, step).await;
            assert_complete();
            succeed(&cluster, &args);
            assert_complete();
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "{victim:?} at step {step}");
            if is_last(step, was_interrupted) {
                break;
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_finished_add_or_remove_succeeds_again_but_a_mistake_is_an_error() {
    let (mut cluster, address) = start().await;
    assert!(succeed(&cluster, &["add", "n4", &address, "--json"]).contains("\"changed\":true"));
    assert!(succeed(&cluster, &["add", "n4", &address]).contains("n4 is already a member (node id 4)"));
    let mut n4 = join_as_voter(&cluster, &address).await;
    assert!(succeed(&cluster, &["add", "n4", &address, "--json"]).contains("\"changed\":false"));
    for mistake in [&["add", "n4", "127.0.0.2:1"][..], &["add", "n5", &address], &["remove", "n44"], &["remove", "4"]] {
        let output = gossipctl(cluster.client.endpoints(), mistake);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("BAD_CHANGE"), "{output:?}");
    }

    // The leader removes itself, and the other nodes then drop its gossip entry.
    succeed(&cluster, &["transfer", "n4"]);
    assert!(succeed(&cluster, &["remove", "n4"]).contains("n4 is removed"));
    assert!(n4.ended().success());
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    assert!(succeed(&cluster, &["remove", "n4"]).contains("n4 was already removed"));
    assert_eq!(names(&cluster).await, ["n1", "n2", "n3"]);
    let error = cluster.client.remove_node("n4").await.unwrap_err();
    assert_eq!((&error.reason[..], &error.metadata["already-applied"][..]), ("BAD_CHANGE", "4"));

    // `replace` does not undo a `remove`.
    let refused = gossipctl(cluster.client.endpoints(), &["replace", "n4"]);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains(&format!("gossipctl add n4 {address}")), "{refused:?}");
    assert_eq!(names(&cluster).await, ["n1", "n2", "n3"]);
}
