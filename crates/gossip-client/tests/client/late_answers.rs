//! Responses to cancelled calls must not close the connection, which all renewals share.

use std::time::Duration;

use gossip_client::{Client, Options};
use gossip_programs::link::{Link, LinkState, Rule};
use tokio::time::sleep;

use crate::support::{Node, Reply};

#[tokio::test]
async fn more_late_responses_than_http2_allows_by_default_leave_the_connection_open() {
    const AT_ONCE: usize = 150;
    const ROUNDS: usize = 12;
    let node = Node::start(vec![]).await;
    let relay = Link::open(&node.address).await.unwrap();
    let client = Client::connect(vec![relay.address().to_string()], Options::default()).await.unwrap();
    node.then(Reply::Slow(Duration::from_millis(100)));
    for _ in 0..ROUNDS {
        let call = |_| {
            tokio::spawn({
                let client = client.pinned(&relay.address().to_string());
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
        relay.set(Rule { forward: LinkState::Hold, ..Rule::default() });
        calls.iter().for_each(|call| call.abort());
        sleep(Duration::from_millis(120)).await;
        relay.set(Rule::default());
    }
    node.then(Reply::Good);
    client.status().await.unwrap();
    assert_eq!(relay.connections(), 1);
    assert!(node.methods().len() > AT_ONCE * ROUNDS);
}
