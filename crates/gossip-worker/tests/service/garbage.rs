//! Invalid input on the port does not disrupt the cluster.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use gossip_client::{Cursor, OpId};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::kit::{Cluster, RUN, retried};

/// The number of idle connections to open, if this process's limit allows. The nodes raise their own limit.
const IDLE: usize = 10_000;

/// With fewer connections, the test would prove nothing.
const FEWEST: usize = 1_000;

/// How many idle connections this process may open, leaving some descriptors for the rest of the test.
fn idle() -> usize {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    // If the limit cannot be raised, the current one applies.
    let _ = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
    let (soft, _) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    let room = usize::try_from(soft).unwrap_or(usize::MAX).saturating_sub(500);
    assert!(room >= FEWEST, "this process may open {soft} files ({hard} if asked): too few for this test");
    if room < IDLE {
        eprintln!("{room} of {IDLE} idle connections: this process may not open more files");
    }
    room.min(IDLE)
}

#[tokio::test]
#[ignore = "slow"]
async fn invalid_input_on_the_ports_does_not_disrupt_the_cluster() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let lease = Duration::from_secs(600);
    let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w1", lease, Duration::ZERO).await.unwrap();
    let idle = idle();
    let mut open = Vec::new();
    let mut halves = Vec::new();
    for node in &cluster.nodes {
        let mut noise = TcpStream::connect(&node.address).unwrap();
        let bytes: Vec<u8> = (0..100_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        // The node may close the connection during the write.
        let _ = noise.write_all(&bytes);
        open.push(noise);
        let mut half = TcpStream::connect(&node.address).unwrap();
        half.write_all(b"PRI * HTTP/2.0\r\n").unwrap();
        halves.push(half);
        open.extend((0..idle / 3).map(|_| TcpStream::connect(&node.address).unwrap()));
    }
    let leader = cluster.long_attempt_at(cluster.leader().await);
    let huge = leader.create_run(OpId::random(), "huge", vec![0; 100 << 20]).await.unwrap_err();
    assert!(huge.definite, "{huge:?}");
    assert_eq!((huge.reason.as_str(), huge.metadata["field"].as_str()), ("LIMIT_EXCEEDED", "request"));
    assert_eq!(huge.metadata["max"], (8 << 20).to_string());
    let large = Cursor { key: b"a".to_vec(), token: vec![0; 65 * 1024] };
    let large = cluster.client.checkpoint(OpId::random(), RUN, &grant.lease, large).await.unwrap_err();
    assert_eq!((large.reason.as_str(), large.metadata["max"].as_str()), ("LIMIT_EXCEEDED", "65536"));
    cluster.client.checkpoint(OpId::random(), RUN, &grant.lease, Cursor::at("k")).await.unwrap();
    for (index, node) in cluster.nodes.iter().enumerate() {
        assert!(retried(async || cluster.at(index).status().await).await.unwrap().ready, "{}", node.log());
    }
    // Connections without a preface time out, because each holds a file descriptor.
    for mut half in halves {
        half.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        match half.read(&mut [0; 64]) {
            Ok(0) => {}
            // The node closed the connection with unread data.
            Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
            other => panic!("the node did not hang up: {other:?}"),
        }
    }
}
