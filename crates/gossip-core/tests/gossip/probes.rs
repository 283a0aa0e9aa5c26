//! Individual probes and suspicions, message by message.

use std::time::Duration;

use gossip_core::gossip::membership::{Claim, MemberState, NodeId, ProbeMessage, Status};
use gossip_core::gossip::{Body, Config, Event, Input, Message, Node, Output};
use gossip_core::mutants::Planted;
use gossip_core::time::Time;

use crate::net::{self, Net, Plan};

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// A real node 1. The test writes the messages of its peers, 2 to 5.
struct ScriptedNode {
    node: Node,
    now: Time,
    sent: Vec<(NodeId, ProbeMessage)>,
    events: Vec<Event>,
}

impl ScriptedNode {
    fn new(planted: Planted) -> Self {
        let now = Time::from_millis(1000);
        let node = Node::with_bug(Config::new(1, net::address(1), 1, 7), now, planted).expect("valid config");
        let mut scripted = ScriptedNode { node, now, sent: Vec::new(), events: Vec::new() };
        for id in 2..=5 {
            let state = MemberState { incarnation: 1, status: Status::Alive };
            let claim = Claim { node: id, state, by: id, address: net::address(id) };
            scripted.receive(id, vec![claim], ProbeMessage::Gossip);
        }
        scripted
    }

    fn receive(&mut self, from: NodeId, claims: Vec<Claim>, message: ProbeMessage) {
        self.handle(Input::Packet { from, message: Message { claims, body: Body::Probe(message) } });
    }

    fn handle(&mut self, input: Input) {
        self.node.handle(self.now, input).expect("valid input");
        while let Some(output) = self.node.poll() {
            match output {
                Output::Send { to, message: Message { body: Body::Probe(probe), .. } } => self.sent.push((to, probe)),
                Output::Send { .. } => {}
                Output::Event(event) => self.events.push(event),
            }
        }
    }

    /// Advances time to `end`, and fires every timer at its deadline.
    fn run_until(&mut self, end: Time) {
        while self.node.deadline() <= end {
            self.now = self.now.max(self.node.deadline());
            self.handle(Input::Tick);
        }
        self.now = end;
    }

    /// Advances time until `count` messages that match `predicate` were sent, and returns them.
    fn run_until_sent(
        &mut self,
        count: usize,
        predicate: impl Fn(&ProbeMessage) -> bool,
    ) -> Vec<(NodeId, ProbeMessage)> {
        loop {
            let found: Vec<_> = self.sent.iter().filter(|(_, message)| predicate(message)).copied().collect();
            if found.len() >= count {
                self.sent.clear();
                return found;
            }
            self.run_until(self.node.deadline());
        }
    }
}

/// The link to the target is down. The helpers send a nack at 400 ms and an ack at 600 ms. Returns whether the target
/// is suspected anyway.
pub(crate) fn is_suspected_after_a_late_ack(planted: Planted) -> bool {
    let mut scripted = ScriptedNode::new(planted);
    // A pause during a probe raises the local health score to 1, so the node waits one second for its helpers.
    scripted.run_until_sent(1, |message| matches!(message, ProbeMessage::Ping { .. }));
    scripted.now = scripted.node.deadline() + 3 * SECOND;
    scripted.handle(Input::Tick);
    assert_eq!(scripted.node.membership().health(), 1);
    scripted.sent.clear();
    let (target, _) = scripted.run_until_sent(1, |message| matches!(message, ProbeMessage::Ping { .. }))[0];
    let asked = scripted.run_until_sent(3, |message| matches!(message, ProbeMessage::PingReq { .. }));
    let start = scripted.now;
    for (at, is_nack) in [(400 * MS, true), (600 * MS, false)] {
        scripted.run_until(start + at);
        for (helper, message) in &asked {
            let ProbeMessage::PingReq { seq, target: about } = *message else { continue };
            assert_eq!(about, target);
            let message = if is_nack { ProbeMessage::Nack { seq } } else { ProbeMessage::Ack { seq } };
            scripted.receive(*helper, Vec::new(), message);
        }
    }
    scripted.run_until(start + SECOND);
    scripted.events.contains(&Event::MemberSuspect(target))
}

#[test]
fn ack_counts_after_a_nack() {
    assert!(!is_suspected_after_a_late_ack(Planted::NONE));
}

/// A relaying node waits for the target as long as the slowest requester may wait.
#[test]
fn helper_sends_nack_on_time_and_forwards_a_late_ack() {
    let mut scripted = ScriptedNode::new(Planted::NONE);
    scripted.sent.clear();
    scripted.receive(2, Vec::new(), ProbeMessage::PingReq { seq: 77, target: 3 });
    let pinged = scripted.run_until_sent(1, |message| matches!(message, ProbeMessage::Ping { .. }));
    let [(3, ProbeMessage::Ping { seq })] = pinged[..] else { panic!("{pinged:?}") };
    let start = scripted.now;
    assert_eq!(
        scripted.run_until_sent(1, |message| matches!(message, ProbeMessage::Nack { .. })),
        [(2, ProbeMessage::Nack { seq: 77 })]
    );
    assert_eq!(scripted.now - start, 400 * MS);
    scripted.run_until(start + 4 * SECOND);
    scripted.receive(3, Vec::new(), ProbeMessage::Ack { seq });
    assert!(scripted.sent.contains(&(2, ProbeMessage::Ack { seq: 77 })), "{:?}", scripted.sent);
}

/// Probes are off, node 25 has crashed, and `accusers` report it as suspected. Returns each node's confirmation count.
pub(crate) fn confirmations(accusers: &[NodeId], planted: Planted) -> Vec<Option<usize>> {
    let tune = |config: &mut Config| config.membership.probe_interval = 1000 * SECOND;
    let mut net = Net::joined(25, Plan { planted, tune, ..Plan::default() });
    net.crash(25);
    let state = net.node(1).membership().state(25).expect("a member");
    for by in accusers {
        let state = MemberState { status: Status::Suspect, ..state };
        let claim = Claim { node: 25, state, by: *by, address: String::new() };
        let message = Message { claims: vec![claim], body: Body::Probe(ProbeMessage::Gossip) };
        net.input(by % 24 + 1, Input::Packet { from: *by, message });
    }
    net.run(30 * SECOND);
    (1..25).map(|id| net.confirmations(id, 25)).collect()
}

/// Forwarding a suspicion does not confirm it (Lifeguard, section IV.B).
#[test]
fn one_accuser_confirms_nothing() {
    assert_eq!(confirmations(&[2], Planted::NONE), [Some(0); 24]);
}

#[test]
fn two_accusers_are_one_confirmation() {
    let counted = confirmations(&[2, 9], Planted::NONE);
    assert!(counted.iter().all(|count| matches!(count, Some(0 | 1))), "{counted:?}");
    assert!(counted.iter().filter(|count| **count == Some(1)).count() >= 12, "{counted:?}");
}
