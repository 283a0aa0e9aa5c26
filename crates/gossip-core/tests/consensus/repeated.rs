//! A membership change that is retried with its op id takes effect once, and returns the same response.

use gossip_core::consensus::{Change, Config, Input, Refusal};
use gossip_core::level::Level;

use crate::SECOND;
use crate::net::{Net, Reply};

fn add(name: &str) -> Change {
    Change::AddNode { name: name.into(), address: format!("{name}:1") }
}

fn remove(name: &str) -> Change {
    Change::RemoveNode { name: name.into() }
}

/// A group at the newest cluster level that takes snapshots often.
fn risen() -> Net {
    let mut net = Net::new(3, 7, Config { snapshot_entries: 8, keep_entries: 2, ..Config::default() });
    net.run(SECOND);
    for node in 1..=3 {
        (1..=3).filter(|other| *other != node).for_each(|other| net.input(other, Input::Level(node, Level::NEWEST)));
    }
    net.run(SECOND);
    assert_eq!(net.group(1).level(), Level::NEWEST);
    net
}

#[test]
fn a_retry_gets_the_original_response_from_any_leader() {
    let mut net = risen();
    let leader = net.await_leader();
    // The retry arrives while the first request is in flight.
    let tries = [net.change_under(leader, 1, add("n4")), net.change_under(leader, 1, add("n4"))];
    net.run(SECOND);
    assert_eq!(tries.map(|token| net.replies[&token].clone()), [Reply::Changed(4), Reply::Changed(4)]);
    let gone = net.change_under(leader, 2, remove("n4"));
    net.run(SECOND);
    assert_eq!(net.replies[&gone], Reply::Changed(4));

    // The response must survive a snapshot, a restart of all nodes and a leader change.
    for command in 1..=20 {
        net.submit(leader, command, crate::NO_WAIT);
        net.run(SECOND / 20);
    }
    (1..=3).for_each(|id| net.crash(id));
    (1..=3).filter(|id| *id != leader).for_each(|id| net.start(id));
    let heir = net.await_leader();
    net.run(SECOND);
    for (op_id, change) in [(1, add("n4")), (2, remove("n4"))] {
        let again = net.change_under(heir, op_id, change);
        net.run(SECOND);
        assert_eq!(net.replies[&again], Reply::Changed(4));
    }
    assert!(net.group(heir).members().nodes.iter().all(|member| member.name != "n4"), "the node was added again");
    let other = net.change_under(heir, 1, add("n5"));
    net.run(SECOND);
    assert_eq!(net.replies[&other], Reply::Refused(Refusal::OpIdConflict));
}

#[test]
fn at_level_0_the_op_id_of_a_change_is_ignored() {
    let mut net = Net::new(3, 7, Config::default());
    let leader = net.await_leader();
    net.run(SECOND);
    let tries = [1, 1].map(|op_id| {
        let token = net.change_under(leader, op_id, add("n4"));
        net.run(SECOND);
        net.replies[&token].clone()
    });
    assert_eq!(tries[0], Reply::Changed(4));
    assert!(matches!(tries[1], Reply::Refused(Refusal::BadChange { field: "node", .. })), "{tries:?}");
}
