//! Many connections, and many cancelled calls.

use std::time::Duration;

use gossip_client::{Consistency, OpId, Options};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::kit::{Cluster, until};

/// The HTTP/2 preface, with an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Keeps one connection open, and reconnects whenever it is closed.
async fn hold(address: String) {
    loop {
        if let Ok(mut connection) = TcpStream::connect(&address).await
            && connection.write_all(PREFACE).await.is_ok()
        {
            let mut bytes = [0; 1_000];
            while connection.read(&mut bytes).await.is_ok_and(|count| count > 0) {}
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn clients_that_use_all_connections_do_not_keep_a_peer_from_reconnecting() {
    restart_a_peer_beside(300).await;
}

/// With this many clients, a new connection waits in the backlog for longer than the timeout of a greeting.
#[tokio::test]
#[ignore = "slow"]
async fn a_peer_keeps_its_place_in_a_long_backlog() {
    let (_, most_files) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, most_files, most_files).unwrap();
    restart_a_peer_beside(1_200).await;
}

/// Restarts a follower while this many clients compete for the leader's connections.
async fn restart_a_peer_beside(clients: usize) {
    let mut cluster = Cluster::with_files(3, 150).await;
    let leader = cluster.leader().await;
    let mut callers = JoinSet::new();
    for _ in 0..clients {
        callers.spawn(hold(cluster.nodes[leader].address.clone()));
    }
    until("the connection limit", async || cluster.nodes[leader].log().contains("too many connections")).await;
    let other = (leader + 1) % 3;
    cluster.nodes[other].kill();
    cluster.nodes[other].start();
    let client = cluster.at(other);
    // The node is ready as soon as it hears from the leader. Only this read needs its own connection to the leader.
    until("a read at the restarted node", async || client.get_quota(Consistency::Linearizable).await.is_ok()).await;
    // A new client is rejected, and its request has no effect.
    let options = Options { deadline: Duration::from_secs(1), ..Options::default() };
    let late = gossip_client::Client::lazy(vec![cluster.nodes[leader].address.clone()], options).unwrap();
    late.create_run(OpId::random(), "late", Vec::new()).await.unwrap_err();
    callers.shutdown().await;
    until("room", async || cluster.client.create_run(OpId::random(), "later", Vec::new()).await.is_ok()).await;
}

#[tokio::test]
async fn a_follower_at_its_connection_limit_sends_clients_to_the_leader() {
    let cluster = Cluster::with_files(3, 150).await;
    let follower = &cluster.nodes[(cluster.leader().await + 1) % 3];
    let mut callers = JoinSet::new();
    for _ in 0..90 {
        callers.spawn(hold(follower.address.clone()));
    }
    until("the connection limit", async || follower.log().contains("too many connections")).await;
    let late = gossip_client::Client::lazy(vec![follower.address.clone()], Options::default()).unwrap();
    let op = OpId::random();
    until("a write", async || {
        // On a busy machine, that node may have been elected meanwhile.
        let leads = cluster.nodes[cluster.leader().await].address == follower.address;
        leads || late.create_run(op, "late", Vec::new()).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn calls_cancelled_while_a_node_is_paused_do_not_close_the_connection() {
    let cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let address = &cluster.nodes[0].address;
    let stream = TcpStream::connect(address).await.unwrap();
    let (requests, connection) = h2::client::handshake(stream).await.unwrap();
    let connection = tokio::spawn(connection);
    // Wait until both sides have sent their settings.
    tokio::time::sleep(Duration::from_millis(200)).await;
    cluster.nodes[0].signal(Signal::SIGSTOP);
    for _ in 0..200 {
        let request = tonic::codegen::http::Request::post(format!("http://{address}/gossip.v1.ShardService/Claim"));
        let mut requests = requests.clone().ready().await.unwrap();
        let (answer, body) = requests.send_request(request.body(()).unwrap(), false).unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
        drop((answer, body));
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    cluster.nodes[0].signal(Signal::SIGCONT);
    cluster.ready().await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!connection.is_finished(), "{:?}", connection.await);
}
