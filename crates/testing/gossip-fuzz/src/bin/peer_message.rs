//! The frames of a peer connection, from their protobuf encoding to the Raft group of node 1.
//! An empty part fires its timer.

#![no_main]

use std::time::Duration;

use gossip_core::consensus::{Config, Group, Input, Output, Recovered, Ticket, Token};
use gossip_core::coordination::State;
use gossip_core::mutants::Planted;
use gossip_core::time::Time;
use gossip_fuzz::{join, parts, samples};
use gossip_proto::v1::PeerMessage;
use gossip_proto::v1::peer_message::Message as Frame;
use gossip_worker::transport::fuzz::{decode, encode};
use prost::Message as _;
use raft::eraftpb::{Message, MessageType};

gossip_fuzz::target!();

struct Node {
    group: Group<State>,
    now: Time,
    sent: Vec<Message>,
    has_stopped: bool,
}

impl Node {
    fn new(id: u64) -> Self {
        let snapshot = Some(Group::bootstrap_record(&samples::members(), &samples::empty_state()));
        let recovered = Recovered { snapshot, ..Recovered::default() };
        let group = Group::new(id, Config::default(), recovered, samples::empty_state(), Planted::NONE, Time::ZERO);
        Node { group: group.expect("a valid snapshot"), now: Time::ZERO, sent: Vec::new(), has_stopped: false }
    }

    fn wake(&mut self) {
        self.now = self.group.deadline().clamp(self.now, self.now + Duration::from_secs(1));
        self.handle(Input::Wake);
    }

    /// Writes are durable at once.
    fn handle(&mut self, input: Input<State>) {
        let mut inputs = vec![input];
        while !inputs.is_empty() && !self.has_stopped {
            self.group.handle_all(self.now, std::mem::take(&mut inputs));
            while let Some(output) = self.group.poll() {
                match output {
                    Output::Persist(write) => inputs.push(Input::Persisted(Ticket(write.ticket))),
                    Output::Encode(frozen) => inputs.push(Input::Encoded(Box::new(frozen.encode()))),
                    Output::Send { message, .. } => self.sent.push(*message),
                    Output::Fatal(_) => self.has_stopped = true,
                    _ => {}
                }
            }
        }
    }
}

fn run(input: &[u8]) -> bool {
    let mut node = Node::new(1);
    let mut snapshot = Vec::new();
    for part in parts(input) {
        match PeerMessage::decode(part).map(|frame| frame.message) {
            Ok(None) => node.wake(),
            Ok(Some(Frame::SnapshotPart(part))) => snapshot.extend_from_slice(&part),
            Ok(Some(Frame::Raft(message))) => {
                // The transport accepts only messages from a peer to this node.
                let message = decode(message, std::mem::take(&mut snapshot));
                if let Some(message) = message.filter(|message| message.to == 1 && message.from > 1) {
                    node.handle(Input::Message(Box::new(message)));
                }
            }
            _ => {}
        }
    }
    !node.has_stopped && node.group.status().applied > 1
}

fn frame(frame: Frame) -> Vec<u8> {
    PeerMessage { message: Some(frame) }.encode_to_vec()
}

/// The messages that node 1 receives while `leader` is elected and, unless that is node 1, replicates some commands.
fn record(leader: usize) -> Vec<u8> {
    let mut nodes = [1, 2, 3].map(Node::new);
    let mut commands = samples::commands().into_iter().zip(1..).filter(|_| leader != 1);
    let mut received = Vec::new();
    let applied = if leader == 1 { 2 } else { 2 + samples::commands().len() as u64 };
    for _ in 0..1000 {
        if nodes[0].group.status().applied >= applied {
            break;
        }
        let node = &mut nodes[leader - 1];
        node.wake();
        received.extend((leader == 1).then(Vec::new));
        if let Some((command, token)) = node.group.leader().and_then(|_| commands.next()) {
            node.handle(Input::Submit { token: Token(token), command, wait: Duration::ZERO });
        }
        while let Some(sender) = nodes.iter_mut().find(|node| !node.sent.is_empty()) {
            let message = sender.sent.remove(0);
            received.extend((message.to == 1).then(|| frame(Frame::Raft(encode(message.clone())))));
            nodes[message.to as usize - 1].handle(Input::Message(Box::new(message)));
        }
    }
    join(&received)
}

fn seeds() -> Vec<Vec<u8>> {
    let snapshot = samples::snapshot(9);
    let mut install = Message { msg_type: MessageType::MsgSnapshot, to: 1, from: 2, term: 2, ..Message::default() };
    let metadata = install.mut_snapshot().mut_metadata();
    (metadata.index, metadata.term) = (snapshot.index, snapshot.term);
    metadata.set_conf_state(snapshot.conf_state);
    let install = [Frame::SnapshotPart(snapshot.data.to_vec()), Frame::Raft(encode(install))];
    vec![record(1), record(2), join(&install.map(frame))]
}
