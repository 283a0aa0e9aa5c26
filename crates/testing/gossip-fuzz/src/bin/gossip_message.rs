//! Gossip packets, from their encoding to node 1. Each part is the sender's id and a packet.

#![no_main]

use std::time::Duration;

use gossip_core::gossip::{Config, Input, Message, Node, Output, Peer};
use gossip_core::time::Time;
use gossip_fuzz::{join, parts};

gossip_fuzz::target!();

const STEP: Duration = Duration::from_millis(400);

fn node(id: u64) -> Node {
    let mut node = Node::new(Config::new(id, format!("n{id}"), 1, id), Time::ZERO).expect("a valid address");
    let peers = (1..=4).map(|id| Peer { id, address: format!("n{id}") }).collect();
    node.handle(Time::ZERO, Input::Join { peers }).expect("valid peers");
    node
}

fn run(input: &[u8]) -> bool {
    let mut node = node(1);
    let mut now = Time::ZERO;
    let mut knew_leader = false;
    for (from, packet) in parts(input).filter_map(<[u8]>::split_first) {
        let Ok(message) = Message::decode(packet) else { continue };
        assert_eq!(Message::decode(&message.encode()).as_ref(), Ok(&message));
        now = now + STEP;
        _ = node.handle(now, Input::Packet { from: u64::from(*from), message });
        assert!(node.deadline() > now, "a timer that stays due would make the server spin");
        while node.poll().is_some() {}
        knew_leader |= node.view().leader(0).is_some();
    }
    knew_leader
}

/// The messages that node 1 receives while three nodes join and publish, and node 3 then stops.
fn seeds() -> Vec<Vec<u8>> {
    let mut nodes = [1, 2, 3].map(node);
    let mut received = Vec::new();
    for step in 1..=10 {
        let now = Time::ZERO + STEP * step;
        let running = if step < 4 { 3 } else { 2 };
        let publish = Input::Publish { key: "leader".into(), value: format!("1@{}", step / 3) };
        nodes[1].handle(now, publish).expect("a valid entry");
        nodes[..running].iter_mut().for_each(|node| node.handle(now, Input::Tick).expect("a tick"));
        while let Some((from, output)) = (1..).zip(&mut nodes).find_map(|(id, node)| Some((id, node.poll()?))) {
            let Output::Send { to, message } = output else { continue };
            received.extend((to == 1).then(|| [vec![from], message.encode()].concat()));
            if let Some(node) = nodes[..running].get_mut(to as usize - 1) {
                node.handle(now, Input::Packet { from: from.into(), message }).expect("a valid message");
            }
        }
    }
    vec![join(&received)]
}
