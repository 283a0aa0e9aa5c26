//! `kafka`: committed offsets, isolated nodes, and message counts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use crate::net::Net;
use crate::replicated::settled;

const SECOND: Duration = Duration::from_secs(1);
/// The number of logs. As in Maelstrom, the first gets half of all sends, the next a quarter, and so on.
const LOGS: u32 = 10;

fn offsets(value: &Value) -> BTreeMap<String, u64> {
    let offsets = value.as_object().expect("offsets").iter();
    offsets.map(|(key, offset)| (key.clone(), offset.as_u64().expect("an offset"))).collect()
}

/// A producer and consumer. It resumes its assigned logs from their committed offsets, and commits after each poll.
#[derive(Clone, Debug, Default)]
struct Client {
    next: BTreeMap<String, u64>,
    assigned: BTreeSet<String>,
    /// The id of its latest request.
    pending: Option<u64>,
}

impl Client {
    fn request(&mut self, net: &mut Net, message: u64, last: Option<&Value>) -> Value {
        let key = |net: &mut Net| {
            let place = (net.draw(1 << 20) as u32).trailing_zeros().min(LOGS - 1);
            format!("log {place}")
        };
        if let Some(commit) = last.and_then(|response| self.learn(response)) {
            return json!({ "type": "commit_offsets", "offsets": commit });
        }
        if self.assigned.is_empty() || net.draw(64) == 0 {
            self.assigned = (0..=net.draw(2)).map(|_| key(net)).collect();
            return json!({ "type": "list_committed_offsets", "keys": self.assigned });
        }
        if net.draw(2) == 0 {
            json!({ "type": "send", "key": key(net), "msg": message })
        } else {
            json!({ "type": "poll", "offsets": self.next })
        }
    }

    /// Handles a response, and returns the offsets to commit.
    fn learn(&mut self, response: &Value) -> Option<BTreeMap<String, u64>> {
        match response["type"].as_str().expect("a type") {
            "list_committed_offsets_ok" => {
                let committed = offsets(&response["offsets"]);
                let from = |key: &String| {
                    let own = self.next.get(key).or(committed.get(key)).copied();
                    (key.clone(), own.unwrap_or(0))
                };
                self.next = self.assigned.iter().map(from).collect();
                None
            }
            "poll_ok" => {
                let mut commit = BTreeMap::new();
                for (key, messages) in response["msgs"].as_object().expect("logs") {
                    let Some(last) = messages.as_array().expect("pairs").last() else { continue };
                    let offset = last[0].as_u64().expect("an offset");
                    self.next.insert(key.clone(), offset + 1);
                    commit.insert(key.clone(), offset);
                }
                (!commit.is_empty()).then_some(commit)
            }
            "error" => panic!("an error without a fault: {response}"),
            _ => None,
        }
    }
}

#[test]
fn acknowledged_commit_is_visible_on_every_node() {
    let mut net = settled(2, 1, &json!({ "type": "send", "key": "a", "msg": 0 }));
    for (node, offset) in [(0, 5), (1, 7), (0, 3), (1, 8)] {
        let commit = json!({ "type": "commit_offsets", "offsets": { "a": offset } });
        assert_eq!(net.call(node, commit).expect("a response")["type"], "commit_offsets_ok");
        for node in 0..2 {
            let listed = net.call(node, json!({ "type": "list_committed_offsets", "keys": ["a", "b"] }));
            assert_eq!(listed.expect("a response")["offsets"], json!({ "a": if offset == 3 { 7 } else { offset } }));
        }
    }
}

#[test]
fn node_without_a_quorum_acknowledges_no_new_commit() {
    let mut net = settled(3, 1, &json!({ "type": "send", "key": "a", "msg": 0 }));
    let commit = |offset| json!({ "type": "commit_offsets", "offsets": { "a": offset } });
    net.call(0, commit(5)).expect("a response");
    net.run(SECOND);
    net.split(&[0]);
    net.run(3 * SECOND);
    let refused = net.call(0, commit(6)).expect("a response");
    assert_eq!((&refused["type"], &refused["code"]), (&json!("error"), &json!(0)));
    // This offset is already committed.
    assert_eq!(net.call(0, commit(5)).expect("a response")["type"], "commit_offsets_ok");
    let list = json!({ "type": "list_committed_offsets", "keys": ["a"] });
    assert_eq!(net.call(0, list.clone()).expect("a response")["code"], 11);
    net.cut.clear();
    net.run(3 * SECOND);
    assert_eq!(net.call(0, list).expect("a response")["offsets"], json!({ "a": 5 }));
}

/// Runs two clients per node for ten seconds without think time. Returns the number of operations and the messages per
/// operation. As in Maelstrom, a poll and its commit count as one operation.
fn cost(nodes: usize) -> (usize, f64) {
    let mut net = settled(nodes, 0, &json!({ "type": "send", "key": "log 0", "msg": 0 }));
    net.run(SECOND);
    net.messages = 0;

    let mut clients = vec![Client::default(); 2 * nodes];
    let mut operations = 0;
    let end = net.now + 10 * SECOND;
    while net.now < end {
        for (number, client) in clients.iter_mut().enumerate() {
            let response = client.pending.and_then(|id| net.replies.remove(&id)).map(|(_, response)| response);
            if client.pending.is_some() && response.is_none() {
                continue;
            }
            let request = client.request(&mut net, operations as u64, response.as_ref());
            operations += usize::from(request["type"] != "commit_offsets");
            client.pending = Some(net.request(number % nodes, request));
        }
        net.run(Duration::from_millis(1));
    }
    (operations, net.messages as f64 / operations as f64)
}

/// `docs/verify/maelstrom.md` explains the bound for five nodes.
#[test]
#[ignore = "slow"]
fn logs_cost_less_than_one_message_per_operation_on_two_nodes() {
    for (nodes, least, most) in [(2, 2500, 0.7), (5, 5000, 1.4)] {
        let (operations, messages) = cost(nodes);
        assert!(operations > least, "{nodes} nodes: {operations} operations in 10 s");
        assert!(messages <= most, "{nodes} nodes: {messages} messages per operation");
    }
}

#[test]
fn an_isolated_node_responds_well_before_maelstrom_closes_the_client() {
    let send = json!({ "type": "send", "key": "k", "msg": 1 });
    for node in 0..3 {
        let mut net = settled(3, 1, &send);
        assert_eq!(net.call(node, send.clone()).unwrap()["type"], "send_ok");

        net.split(&[node]);
        let id = net.request(node, send.clone());
        net.run(4 * SECOND);
        assert_eq!(net.replies[&id].1["type"], "error", "node {node}");
    }
}
