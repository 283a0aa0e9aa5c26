//! Lost disks, old nodes, restores and wrong addresses in a cluster whose members have changed.

use std::fs;
use std::time::Duration;

use gossip_client::{Client, Consistency, OpId, Options};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::peer_service_client::PeerServiceClient;

use crate::kit::{
    Cluster, Node, RUN, STABLE_LEADER, TEST_TIMEOUT, free_addresses, gossipctl, retried, run_to_end, until,
};

/// A client begins to follow the members a second after its first call, and nothing shows when it has learned them.
const TIME_TO_LEARN: Duration = Duration::from_secs(5);

pub(crate) fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.nodes.iter().map(|node| node.address.clone()).collect()
}

/// Runs `gossipctl` with all nodes as its endpoints, and returns its standard output.
pub(crate) fn output(cluster: &Cluster, args: &[&str]) -> String {
    let done = gossipctl(&addresses(cluster), &[args, &["--timeout", "60s"]].concat());
    String::from_utf8(done.stdout).unwrap()
}

pub(crate) async fn until_voter(cluster: &Cluster, index: usize) {
    let name = &cluster.nodes[index].name;
    until(&format!("{name} to vote"), async || {
        let members = cluster.at(index).members().await.unwrap_or_default();
        members.iter().any(|member| member.node == *name && member.voter)
    })
    .await;
}

pub(crate) async fn grow(cluster: &mut Cluster) {
    let name = format!("n{}", cluster.nodes.len() + 1);
    let address = free_addresses(1).remove(0);
    output(cluster, &["add", &name, &address]);
    let seeds = addresses(cluster).join(",");
    cluster.nodes.push(Node::new(cluster.folder.path(), &name, &address, &["--join", &seeds]));
    until_voter(cluster, cluster.nodes.len() - 1).await;
}

pub(crate) async fn grown_from_one_founder() -> Cluster {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    grow(&mut cluster).await;
    grow(&mut cluster).await;
    cluster
}

pub(crate) fn wipe(cluster: &mut Cluster, index: usize) {
    cluster.nodes[index].kill();
    fs::remove_dir_all(cluster.folder.path().join(&cluster.nodes[index].name)).unwrap();
}

#[tokio::test]
async fn founders_start_with_other_names_for_themselves_in_join() {
    for count in [1, 3] {
        let addresses = free_addresses(count);
        let aliases = addresses.join(",").replace("127.0.0.1", "localhost");
        assert!(aliases.contains("localhost"));
        let cluster = Cluster::spawn(addresses, &["--join", &aliases], None, |_| Vec::new());
        cluster.client.init().await.unwrap();
        cluster.ready().await;
    }
}

#[tokio::test]
async fn a_node_of_an_earlier_cluster_is_told_why_it_is_rejected_and_stops_nobody() {
    for founders in [1, 3] {
        let mut cluster = Cluster::start(founders, &[]).await;
        grow(&mut cluster).await;
        cluster.nodes[founders].kill();
        (0..founders).for_each(|index| wipe(&mut cluster, index));
        cluster.nodes[..founders].iter_mut().for_each(Node::start);
        cluster.reconnect().init().await.unwrap();
        cluster.ready().await;

        cluster.nodes[founders].start();
        until("the reason", async || cluster.nodes[founders].log().contains("belong to different clusters")).await;

        // The new cluster gives the same id to that name, and then contacts the old node itself.
        let Node { name, address, .. } = &cluster.nodes[founders];
        cluster.client.add_node(name, address).await.unwrap();
        let is_rejected = |line: &str| line.contains("cannot connect to a peer") && line.contains("different clusters");
        until("the old node's rejection", async || cluster.nodes[0].log().lines().any(is_rejected)).await;
        assert!(!cluster.nodes[0].log().contains("gossipctl replace n1"), "{}", cluster.nodes[0].log());

        wipe(&mut cluster, founders);
        cluster.nodes[founders].start();
        until_voter(&cluster, founders).await;
        assert!(!cluster.nodes.iter_mut().any(Node::has_ended));
    }
}

#[tokio::test]
async fn a_new_node_records_the_folders_of_its_peers_only_once_it_knows_the_members() {
    let mut cluster = Cluster::start(1, &[]).await;
    let cluster_id = retried(async || cluster.at(0).status().await).await.unwrap().cluster_id;
    let [address, dead_end] = free_addresses(2).try_into().unwrap();
    cluster.nodes[0].restart_with(&["--unsafe-testing".into(), format!("--peer-via=n2={dead_end}")]);
    output(&cluster, &["add", "n2", &address]);
    let seed = cluster.nodes[0].address.clone();
    cluster.nodes.push(Node::new(cluster.folder.path(), "n2", &address, &["--join", &seed]));

    let greet = async |from, name: &str, look| {
        let mut hello = v1::PeerHello { from, to: 2, life: 7, level: u32::MAX, ..v1::PeerHello::default() };
        hello.cluster_id.clone_from(&cluster_id);
        hello.from_name = name.into();
        let mut peer = PeerServiceClient::connect(format!("http://{address}")).await.map_err(|e| e.to_string())?;
        let response = peer.greet(v1::GreetRequest { hello: Some(hello), look }).await;
        response.map(drop).map_err(|status| ErrorDetail::from_status(&status).reason)
    };
    until("the greeting of an old node", async || greet(3, "n3", false).await.is_ok()).await;

    cluster.nodes[0].restart_with(&[]);
    until_voter(&cluster, 1).await;
    let knows_another_folder = async |id| greet(id, &format!("n{id}"), true).await == Err("NODE_REPLACED".into());
    until("the record of the founder", async || knows_another_folder(1).await).await;
    grow(&mut cluster).await;
    until("the record of the real node 3", async || knows_another_folder(3).await).await;

    // In an earlier cluster, this id may have belonged to another node.
    output(&cluster, &["add", "n4", &dead_end]);
    until("the admission of the new member", async || greet(4, "n4", true).await.is_ok()).await;
    assert_eq!(greet(4, "old", false).await, Err("CLUSTER_MISMATCH".into()));
}

#[tokio::test]
async fn a_restored_node_with_the_flags_of_its_earlier_cluster_names_the_right_ones() {
    let cluster = Cluster::start(1, &[]).await;
    let [backup, data] = ["backup", "restored"].map(|name| cluster.folder.path().join(name).display().to_string());
    output(&cluster, &["backup", &backup]);
    let address = free_addresses(1).remove(0);
    let peers = format!("n1=a:1,n2={address},n4=c:1");
    assert!(run_to_end(&["restore", &backup, "--data", &data, "--id", "n2", "--peers", &peers]).status.success());

    for earlier in [["--join", "a:1"], ["--peers", &peers.replace("n4", "n3")]] {
        let refused = run_to_end(&[&["--id", "n2", "--listen", &address, "--data", &data], &earlier[..]].concat());
        let message = String::from_utf8(refused.stderr).unwrap();
        assert!(message.trim_end().ends_with(&format!("start it with --peers {peers}")), "{message}");
    }
}

#[tokio::test]
async fn status_allows_no_stop_while_two_followers_cannot_reach_each_other() {
    let mut cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    until("a spare node", async || output(&cluster, &["status"]).contains("may stop: yes")).await;
    cluster.client.transfer_leader(Some("n1")).await.unwrap();

    let detour = format!("--peer-via=n2={}", free_addresses(1)[0]);
    cluster.nodes[2].restart_with(&["--unsafe-testing".into(), detour]);
    until("the missing link", async || {
        let status = output(&cluster, &["status"]);
        assert!(!status.contains("may stop: yes"), "{status}");
        status.contains("may stop: no (3 of 3 voters healthy, n3 cannot reach n2)")
    })
    .await;
}

#[tokio::test]
async fn followers_reach_each_other_after_all_nodes_have_moved() {
    let mut cluster = grown_from_one_founder().await;
    cluster.nodes.iter_mut().for_each(Node::kill);

    let moved = free_addresses(3);
    let peers = format!("n1={}", moved[0]);
    for (index, address) in moved.iter().enumerate() {
        let flags = if index == 0 { ["--peers", &peers, STABLE_LEADER] } else { ["--join", &moved[0], STABLE_LEADER] };
        cluster.nodes[index] = Node::new(cluster.folder.path(), &format!("n{}", index + 1), address, &flags);

        // The last node is told only of n1, so it could not find another leader.
        if index == 1 {
            let first = Client::lazy(moved[..1].to_vec(), Options::default()).unwrap();
            until("n1 to lead", async || first.transfer_leader(Some("n1")).await.is_ok()).await;
        }
    }
    until("a spare node", async || output(&cluster, &["status"]).contains("may stop: yes")).await;
}

/// As behind a tunnel, the member's own address leads to another cluster, which even has the same flags.
#[tokio::test]
async fn a_client_does_not_follow_a_learned_address_into_another_cluster() {
    let other = Cluster::start(1, &[]).await;
    let folder = tempfile::tempdir().unwrap();
    let address = free_addresses(1).remove(0);
    let mut node = Node::new(folder.path(), "n1", &address, &["--peers", &format!("n1={}", other.nodes[0].address)]);
    node.init();
    let client = Client::lazy(vec![address], Options::default()).unwrap();
    retried(async || client.create_run(OpId::again(1), RUN, Vec::new()).await).await.unwrap();

    tokio::time::sleep(TIME_TO_LEARN).await;
    node.kill();
    let error = client.create_run(OpId::random(), "lost", Vec::new()).await.unwrap_err();
    assert!(error.is_passing(), "{error}");
}

#[tokio::test]
async fn an_idle_client_outlives_its_only_endpoint() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let idle = Client::connect(addresses(&cluster), Options { deadline: TEST_TIMEOUT, ..Options::default() });
    let idle = idle.await.unwrap();
    grow(&mut cluster).await;

    tokio::time::sleep(TIME_TO_LEARN).await;
    assert!(output(&cluster, &["remove", "n1"]).contains("n1 is removed"));
    assert_eq!(cluster.nodes[0].ended().code(), Some(0));

    idle.get_run(RUN, Consistency::Linearizable).await.unwrap();
    assert_eq!(idle.endpoints(), &addresses(&cluster)[..1]);
}
