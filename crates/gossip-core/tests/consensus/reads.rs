//! Linearizable reads when ReadIndex requests are repeated and heartbeat responses arrive late.

use std::time::Duration;

use gossip_core::consensus::{Config, Input, Refusal};
use gossip_core::mutants::Planted;
use raft::eraftpb::{Entry, Message, MessageType};

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND};

/// Long enough for a few round trips, and shorter than the interval of retries.
const MOMENT: Duration = Duration::from_millis(10);

/// Why a leader receives a request twice.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Repeat {
    /// The follower retries.
    Retry,
    /// The network duplicates it.
    Duplicate,
}

impl Repeat {
    pub(crate) const ALL: [Repeat; 2] = [Repeat::Retry, Repeat::Duplicate];
}

/// Takes the delayed messages of one type from a link.
fn take(net: &mut Net, link: (u64, u64), kind: MessageType) -> Vec<Message> {
    net.delayed.entry(link).or_default().extract_if(.., |message| message.get_msg_type() == kind).collect()
}

fn deliver(net: &mut Net, messages: impl IntoIterator<Item = Message>) {
    for message in messages {
        net.input(message.to, Input::Message(Box::new(message)));
    }
}

/// A forwarded read with a fixed context.
fn read_request(from: u64, to: u64) -> Message {
    let context = [from, 77, 1].map(u64::to_be_bytes).concat();
    let entries = vec![Entry { data: context.into(), ..Entry::default() }].into();
    Message { msg_type: MessageType::MsgReadIndex, from, to, entries, ..Message::default() }
}

/// A repeated request and the heartbeat response for its first copy reach a leader that was paused and replaced.
pub(crate) fn read_at_a_replaced_leader(repeat: Repeat, planted: Planted) {
    let mut net = Net::with_bug(3, 3, Config::default(), planted);
    let old = net.await_leader();
    net.run(SECOND);
    let follower = old % 3 + 1;
    let link = (follower, old);
    net.delayed.insert(link, Vec::new());
    let requests = match repeat {
        Repeat::Duplicate => {
            net.read(follower);
            net.run(MOMENT);
            vec![take(&mut net, link, MessageType::MsgReadIndex).remove(0); 2]
        }
        Repeat::Retry => {
            net.read(follower);
            net.run(10 * MOMENT);
            take(&mut net, link, MessageType::MsgReadIndex)
        }
    };
    let [first, second] = requests.try_into().expect("two requests");
    // The third node confirms the first copy.
    deliver(&mut net, [first]);
    net.run(MOMENT);
    let late = take(&mut net, link, MessageType::MsgHeartbeatResponse);
    assert!(late.iter().any(|response| !response.context.is_empty()));

    net.paused.insert(old);
    net.isolate(old);
    net.run_until("a new leader", |net| net.leader().is_some_and(|leader| leader != old));
    let write = net.submit(net.leader().expect("a leader"), 5, NO_WAIT);
    net.run(SECOND);
    assert_eq!(net.replies[&write], Reply::Applied(Ok(1)));

    net.paused.clear();
    let read = net.read(old);
    deliver(&mut net, [second]);
    deliver(&mut net, late);
    net.run(6 * SECOND);
    assert_eq!(net.replies[&read], Reply::Refused(Refusal::ReadUnconfirmed), "stale read after {repeat:?}");
}

#[test]
fn a_late_heartbeat_response_does_not_confirm_a_newer_read() {
    for repeat in Repeat::ALL {
        read_at_a_replaced_leader(repeat, Planted::NONE);
    }
}

#[test]
fn a_follower_gets_its_own_context_back_for_each_copy_of_a_request() {
    let mut net = Net::new(3, 3, Config::default());
    let leader = net.await_leader();
    let follower = leader % 3 + 1;
    net.delayed.insert((leader, follower), Vec::new());
    let request = read_request(follower, leader);
    deliver(&mut net, [request.clone(), request.clone()]);
    net.run(MOMENT);
    let responses = take(&mut net, (leader, follower), MessageType::MsgReadIndexResp);
    assert_eq!(responses.len(), 2);
    assert!(responses.iter().all(|response| response.entries == request.entries), "{responses:?}");
}

#[test]
fn a_restarted_follower_ignores_the_response_to_its_previous_process() {
    let mut net = Net::new(3, 3, Config::default());
    let leader = net.await_leader();
    net.run(SECOND);
    let follower = leader % 3 + 1;
    net.delayed.insert((leader, follower), Vec::new());
    net.read(follower);
    net.run(MOMENT);
    let late = take(&mut net, (leader, follower), MessageType::MsgReadIndexResp);
    assert_eq!(late.len(), 1);
    net.crash(follower);
    let write = net.submit(leader, 5, NO_WAIT);
    net.run(SECOND);
    assert_eq!(net.replies[&write], Reply::Applied(Ok(1)));

    net.start(follower);
    let read = net.read(follower);
    deliver(&mut net, late);
    net.delayed.clear();
    net.run(SECOND);
    assert!(matches!(&net.replies[&read], Reply::Read(items) if items.len() == 1), "{:?}", net.replies[&read]);
}
