//! Responses to cancelled calls must not close the connection, which all renewals share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{Node, Reply};
use gossip_client::{Client, Options};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

/// A proxy to a node that can delay the client's traffic.
struct Proxy {
    address: String,
    is_open: watch::Sender<bool>,
    connections: Arc<AtomicUsize>,
}

impl Proxy {
    async fn to(node: String) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (is_open, open) = watch::channel(true);
        let connections = Arc::new(AtomicUsize::new(0));
        let count = connections.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::Relaxed);
                let (mut from_client, mut to_client) = client.into_split();
                let (mut from_node, mut to_node) = TcpStream::connect(&node).await.unwrap().into_split();
                tokio::spawn(async move { copy(&mut from_node, &mut to_client).await });
                let mut open = open.clone();
                tokio::spawn(async move {
                    let mut piece = vec![0; 1 << 16];
                    while let Ok(length @ 1..) = from_client.read(&mut piece).await {
                        open.wait_for(|open| *open).await.unwrap();
                        to_node.write_all(&piece[..length]).await.unwrap();
                    }
                });
            }
        });
        Proxy { address, is_open, connections }
    }
}

#[tokio::test]
async fn more_late_responses_than_http2_allows_by_default_leave_the_connection_open() {
    const AT_ONCE: usize = 150;
    const ROUNDS: usize = 12;
    let node = Node::start(vec![]).await;
    let proxy = Proxy::to(node.address.clone()).await;
    let client = Client::connect(vec![proxy.address.clone()], Options::default()).await.unwrap();
    node.then(Reply::Slow(Duration::from_millis(100)));
    for _ in 0..ROUNDS {
        let call = |_| {
            tokio::spawn({
                let client = client.pinned(&proxy.address);
                async move { client.status().await }
            })
        };
        let expected = node.methods().len() + AT_ONCE;
        let calls: Vec<_> = (0..AT_ONCE).map(call).collect();
        // Wait until the node has received every call: a server disconnects a client that cancels many calls
        // before they are accepted.
        while node.methods().len() < expected && !calls.iter().all(|call| call.is_finished()) {
            sleep(Duration::from_millis(1)).await;
        }
        // The node does not receive the cancellations, so it responds.
        proxy.is_open.send_replace(false);
        calls.iter().for_each(|call| call.abort());
        sleep(Duration::from_millis(120)).await;
        proxy.is_open.send_replace(true);
    }
    node.then(Reply::Good);
    client.status().await.unwrap();
    assert_eq!(proxy.connections.load(Ordering::Relaxed), 1);
    assert!(node.methods().len() > AT_ONCE * ROUNDS);
}
