//! Gossip between real nodes: health, metadata and leader hints.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossip_client::{Client, Consistency, Error, Health, Member, OpId, Options};
use gossip_programs::link::Link;
use serde_json::Value;

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, until};

/// The members in one node's view, by name.
async fn view(node: &Client) -> BTreeMap<String, Member> {
    let members = node.view().await.map(|view| view.members).unwrap_or_default();
    members.into_iter().map(|member| (member.node.clone(), member)).collect()
}

fn fact<'a>(view: &'a BTreeMap<String, Member>, node: &str, key: &str) -> &'a str {
    view.get(node).and_then(|member| member.facts.get(key)).map_or("", String::as_str)
}

/// The leader hint of an error.
fn named<T: std::fmt::Debug>(answer: Result<T, Error>) -> Option<String> {
    answer.expect_err("there is no leader to answer").metadata.get("leader-address").cloned()
}

/// The leader hints that a node returns for a mutation and for a read.
async fn hints(node: &Client) -> [Option<String>; 2] {
    let written = node.create_run(OpId::random(), "other", Vec::new()).await;
    [named(written), named(node.get_run(RUN, Consistency::Linearizable).await)]
}

/// Two of three nodes die. The survivor stops redirecting to them once it detects that.
#[tokio::test]
#[ignore = "slow"]
async fn a_survivor_stops_naming_a_dead_leader() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let leader = cluster.leader().await;
    let survivor = (leader + 1) % 3;
    let name = cluster.nodes[survivor].name.clone();
    let node = cluster.at(survivor);
    until("all leader hints", async || {
        let view = view(&node).await;
        ["n1", "n2", "n3"].iter().all(|of| fact(&view, of, "leader").starts_with(&format!("{}@", leader + 1)))
    })
    .await;
    for gone in (0..3).filter(|&index| index != survivor) {
        cluster.nodes[gone].kill();
    }
    let killed = Instant::now();
    until("no more hints", async || hints(&node).await == [None, None]).await;
    assert!(killed.elapsed() < Duration::from_secs(15), "{:?}", killed.elapsed());
    until("the withdrawal of its hint", async || {
        let view = view(&node).await;
        view[&name].facts["leader"].is_empty()
    })
    .await;
    while killed.elapsed() < Duration::from_secs(20) {
        assert_eq!(hints(&node).await, [None, None], "after {:?}", killed.elapsed());
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// The output of `gossipctl members` for each endpoint.
async fn printed(endpoints: String) -> Value {
    let run = move || {
        let mut ctl = gossip_programs::command("gossipctl");
        ctl.args(["--endpoints", &endpoints, "--timeout", "5s", "--json", "members"]).output().unwrap()
    };
    let output = tokio::task::spawn_blocking(run).await.unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

#[tokio::test]
async fn a_killed_node_is_dead_in_every_view_and_a_removed_one_is_still_seen() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(2).await;
    let lease = Duration::from_secs(600);
    cluster.client.acquire(OpId::random(), RUN, "s0", "w1", lease, Duration::ZERO).await.unwrap();
    let victim = (cluster.leader().await + 1) % 3;
    let gone = cluster.nodes[victim].name.clone();
    for node in 0..3 {
        until("everybody's facts", async || {
            let view = view(&cluster.at(node)).await;
            let loads = |of: &str| (fact(&view, of, "active-shards") == "2", fact(&view, of, "live-leases") == "1");
            ["n1", "n2", "n3"].iter().all(|of| loads(of) == (true, true) && !fact(&view, of, "role").is_empty())
        })
        .await;
    }
    cluster.nodes[victim].kill();
    let survivors: Vec<usize> = (0..3).filter(|&node| node != victim).collect();
    for &node in &survivors {
        until("the death", async || {
            let view = view(&cluster.at(node)).await;
            view.values().all(|member| (member.health() == Health::Dead) == (member.node == gone))
        })
        .await;
    }
    // After its removal, the node is known only through gossip.
    cluster.client.remove_node(&gone).await.unwrap();
    let endpoints: Vec<_> = cluster.nodes.iter().map(|node| node.address.clone()).collect();
    let printed = printed(endpoints.join(",")).await;
    let views = printed["views"].as_array().unwrap();
    assert_eq!(views.len(), 3);
    assert_eq!(views[victim]["error"]["reason"], "UNREACHABLE");
    for &node in &survivors {
        assert_eq!(views[node]["node"], cluster.nodes[node].name.as_str());
        let members = views[node]["members"].as_array().unwrap();
        let of = |name: &str| members.iter().find(|member| member["node"] == name).unwrap();
        assert_eq!((&of(&gone)["health"], &of(&gone)["kind"]), (&"dead".into(), &"no member".into()), "{printed}");
        for &other in &survivors {
            let member = of(&cluster.nodes[other].name);
            assert_eq!((&member["health"], &member["kind"]), (&"alive".into(), &"voter".into()), "{printed}");
            assert_eq!(member["gossip_address"], cluster.nodes[other].address.as_str());
            assert!(member["incarnation"].as_u64() > Some(0) && !member["facts"]["applied"].is_null(), "{printed}");
            assert!(member["facts"]["build"].as_str().unwrap().starts_with("gossip-worker "), "{printed}");
        }
    }
}

/// Three nodes, with a partition between n1 and n2. The partition starts after the bootstrap, which needs all three.
async fn with_a_cut_link() -> (tempfile::TempDir, Vec<Node>, Client) {
    let folder = tempfile::tempdir().unwrap();
    let addresses = free_addresses(3);
    let peers = format!("n1={},n2={},n3={}", addresses[0], addresses[1], addresses[2]);
    let to_n2 = Link::open(&addresses[1]).await.unwrap();
    let to_n1 = Link::open(&addresses[0]).await.unwrap();
    let detours = [format!("n2={}", to_n2.address()), format!("n1={}", to_n1.address())];
    let nodes = (0..3).map(|index| {
        let mut how = vec!["--peers", &peers[..]];
        how.extend(detours.get(index).into_iter().flat_map(|detour| ["--unsafe-testing", "--peer-via", detour]));
        Node::new(folder.path(), &format!("n{}", index + 1), &addresses[index], &how)
    });
    let nodes: Vec<Node> = nodes.collect();
    let options = Options { deadline: Duration::from_secs(5), ..Options::default() };
    let client = Client::lazy(addresses, options).unwrap();
    for node in &nodes {
        let node = client.pinned(&node.address);
        until("a cluster that has begun", async || node.status().await.is_ok_and(|status| status.ready)).await;
    }
    drop([to_n1, to_n2]);
    (folder, nodes, client)
}

/// Raft on n1 cannot learn that n2 is the leader, but gossip can, through n3.
#[tokio::test]
async fn a_node_partitioned_from_the_leader_still_redirects_to_it() {
    let (_folder, nodes, client) = with_a_cut_link().await;
    let [n1, n2] = [0, 1].map(|index| client.pinned(&nodes[index].address));
    let start = Instant::now();
    loop {
        let leads = n2.status().await.is_ok_and(|status| status.leader == "n2" && status.ready);
        // If n1 is the leader, it creates the run.
        let tried = n1.create_run(OpId::random(), "other", Vec::new()).await;
        let hint = tried.err().and_then(|error| error.metadata.get("leader-address").cloned());
        if leads && hint.as_deref() == Some(&nodes[1].address) {
            break;
        }
        assert!(start.elapsed() < TEST_TIMEOUT, "n2 leads: {leads}; n1 names {hint:?}\n{}", nodes[0].log());
        if !leads {
            // Transfer through n3, which both can reach. A transfer may fail while another is in progress.
            let _ = client.transfer_leader(Some("n3")).await;
            let _ = client.transfer_leader(Some("n2")).await;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    until("the hint through n3", async || {
        let seen = view(&n1).await;
        fact(&seen, "n2", "role") == "leader" && seen["n2"].health() == Health::Alive
    })
    .await;
}
