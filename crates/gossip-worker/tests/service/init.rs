//! A lone founder without data serves nothing until the operator runs `gossipctl init`.

use std::fs;

use gossip_client::{Consistency, OpId};
use nix::sys::signal::Signal;

use crate::kit::{Cluster, Node, RUN, free_addresses, gossipctl, until};
use crate::lifecycle::{addresses, grow, grown_from_one_founder, output, until_voter, wipe};

const ADVICE: &str = "run `gossipctl init`";

/// Runs `gossipctl init` for these endpoints, and returns its refusal.
fn refusal(endpoints: &[String]) -> String {
    let refused = gossipctl(endpoints, &["init", "--timeout", "60s"]);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    String::from_utf8(refused.stderr).unwrap()
}

/// Starts the stopped first node as a founder among `peers`, with `--join`.
fn start_with_seeds(cluster: &mut Cluster, peers: &str, seeds: &[String]) {
    let address = cluster.nodes[0].address.clone();
    cluster.nodes[0] =
        Node::new(cluster.folder.path(), "n1", &address, &["--peers", peers, "--join", &seeds.join(",")]);
}

#[tokio::test]
async fn a_lone_founder_says_that_it_waits_and_init_can_be_repeated() {
    let mut cluster = Cluster::spawn(free_addresses(1), &[], None, |_| Vec::new());
    for _ in 0..2 {
        until("the status", async || output(&cluster, &["status"]).contains(ADVICE)).await;
        let refused = cluster.long_attempt_at(0).create_run(OpId::random(), RUN, Vec::new()).await.unwrap_err();
        assert!(refused.definite && refused.message.contains(ADVICE), "{refused}");
        assert!(cluster.nodes[0].log().contains(ADVICE) && !cluster.folder.path().join("n1/identity").exists());
        cluster.nodes[0].restart_with(&[]);
    }

    assert_eq!(output(&cluster, &["init", "--json"]), "{\"changed\":true}\n");
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    cluster.prepare(1).await;
    assert_eq!(output(&cluster, &["init", "--json"]), "{\"changed\":false}\n");
    cluster.client.get_run(RUN, Consistency::Linearizable).await.unwrap();
}

#[tokio::test]
async fn init_chooses_between_no_two_founders_and_status_names_their_two_clusters() {
    let clusters = [(); 2].map(|()| Cluster::spawn(free_addresses(1), &[], None, |_| Vec::new()));
    let endpoints = clusters.each_ref().map(addresses).concat();
    for cluster in &clusters {
        until("the status", async || output(cluster, &["status"]).contains(ADVICE)).await;
    }
    let refused = gossipctl(&endpoints, &["init"]);
    assert!(String::from_utf8(refused.stderr).unwrap().contains("each wait for init"));

    for cluster in &clusters {
        assert_eq!(output(cluster, &["init", "--json"]), "{\"changed\":true}\n");
    }
    let status = || String::from_utf8(gossipctl(&endpoints, &["status"]).stdout).unwrap();
    until("the warning", async || status().contains("belong to different clusters")).await;
}

#[tokio::test]
async fn init_is_refused_while_a_member_contacts_the_founder() {
    let mut cluster = Cluster::start(1, &[]).await;
    grow(&mut cluster).await;
    wipe(&mut cluster, 0);
    cluster.nodes[0].start();

    let endpoints = addresses(&cluster);
    until("n2 to reach n1", async || cluster.nodes[0].log().contains("n2 expects a member")).await;
    until("the refusal for both endpoints", async || refusal(&endpoints).contains("n2 at")).await;
    assert!(refusal(&endpoints[..1]).contains("n2 expects a member"));
    assert!(!cluster.folder.path().join("n1/identity").exists());

    cluster.nodes[1].kill();
    until("a new cluster", async || gossipctl(&endpoints[..1], &["init"]).status.success()).await;
}

#[tokio::test]
async fn a_lone_founder_with_join_refuses_init_and_rejoins_once_it_is_replaced() {
    let mut cluster = grown_from_one_founder().await;
    wipe(&mut cluster, 0);
    let endpoints = addresses(&cluster);
    // The members cannot reach the founder, so only `--join` shows them.
    let detour = ["--unsafe-testing".into(), format!("--peer-via=n1={}", free_addresses(1)[0])];
    cluster.nodes[1..].iter_mut().for_each(|node| node.restart_with(&detour));
    cluster.ready().await;
    start_with_seeds(&mut cluster, &format!("n1={}", endpoints[0]), &endpoints);
    assert!(refusal(&endpoints[..1]).contains("--join leads to a cluster"));

    cluster.nodes[1..].iter_mut().for_each(|node| node.restart_with(&[]));
    assert!(output(&cluster, &["replace", "n1"]).contains("n1 can rejoin"));
    until_voter(&cluster, 0).await;
    cluster.client.get_run(RUN, Consistency::Linearizable).await.unwrap();
}

#[tokio::test]
async fn a_founder_whose_fellow_founders_were_removed_rejoins_once_it_is_replaced() {
    let mut cluster = Cluster::start(3, &[]).await;
    let [first, second, third] = addresses(&cluster).try_into().unwrap();
    for index in [1, 2] {
        grow(&mut cluster).await;
        // It is refused while the new voter does not count as healthy.
        let name = format!("n{}", index + 1);
        until("the removal", async || output(&cluster, &["remove", &name]).contains("removed")).await;
        cluster.nodes[index].ended();
    }
    wipe(&mut cluster, 0);
    fs::remove_file(cluster.folder.path().join("n1.log")).unwrap();

    cluster.nodes[3..].iter().for_each(Node::pause);
    let seeds = addresses(&cluster);
    start_with_seeds(&mut cluster, &format!("n1={first},n2={second},n3={third}"), &seeds[3..]);
    until("n1 to listen", async || cluster.at(0).status().await.is_ok()).await;
    cluster.nodes[3..].iter().for_each(|node| node.signal(Signal::SIGCONT));

    assert!(output(&cluster, &["replace", "n1"]).contains("n1 can rejoin"));
    until_voter(&cluster, 0).await;
}
