//! Exporting a group's state as one record, and restoring a group from it.

use gossip_core::consensus::{Config, Group, Member, Members, Recovered};
use gossip_core::level::Level;

use crate::net::{List, Net, Reply};
use crate::{NO_WAIT, SECOND, items};

fn founders(names: &[&str]) -> Members {
    let member =
        |(id, name): (u64, &&str)| Member { id, name: name.to_string(), address: format!("{name}:2"), voter: true };
    Members { nodes: (1..).zip(names).map(member).collect(), next_id: names.len() as u64 + 1 }
}

#[test]
fn a_restored_group_continues_at_a_higher_index() {
    const RISE: u64 = 1 << 32;
    let mut net = Net::new(3, 3, Config::default());
    let leader = net.await_leader();
    for command in 1..=5 {
        net.submit(leader, command, NO_WAIT);
    }
    net.run(SECOND);
    let image = net.group(leader).image().unwrap();
    let stamp = net.group(leader).status().stamp;

    let members = founders(&["x", "y", "z"]);
    let record = Group::successor_record(&members, &image, List::default(), image.index + RISE).unwrap();
    assert_eq!(
        record,
        Group::successor_record(&members, &image, List::default(), image.index + RISE).unwrap(),
        "founders differ"
    );
    let mut next = Net::new(0, 4, Config::default());
    let disk = Recovered { snapshot: Some(record), ..Recovered::default() };
    (1..=3).for_each(|id| next.add_host(id, disk.clone()));
    let leader = next.await_leader();
    assert_eq!(next.group(leader).members(), &members);
    let token = next.submit(leader, 6, NO_WAIT);
    next.run(SECOND);
    assert_eq!(next.replies[&token], Reply::Applied(Ok(6)));
    for id in 1..=3 {
        assert_eq!(items(&next, id), [1, 2, 3, 4, 5, 6]);
        let status = next.group(id).status();
        assert!(status.applied > RISE + image.index && status.stamp >= stamp, "{status:?}");
    }
}

#[test]
fn an_export_includes_uncommitted_entries() {
    let mut net = Net::new(3, 5, Config::default());
    let leader = net.await_leader();
    net.submit(leader, 1, NO_WAIT);
    net.run(SECOND);
    net.isolate(leader);
    net.submit(leader, 2, NO_WAIT);
    net.run(SECOND / 10);
    assert_eq!(items(&net, leader), [1]);
    net.crash(leader);
    let disk = net.hosts[&leader].disk.clone();
    let read = Group::read_through(disk, List::default()).unwrap();
    assert_eq!(read.machine().items.iter().map(|(item, _)| *item).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(read.image().unwrap().index, read.status().applied);
    let nothing =
        Group::read_through(Recovered::default(), List::default()).expect_err("an empty store must be rejected");
    assert!(nothing.to_string().contains("no snapshot yet"), "{nothing}");
}

#[test]
fn an_image_of_a_newer_build_is_rejected_with_a_message() {
    let mut net = Net::new(1, 5, Config::default());
    net.run(SECOND);
    let mut image = net.group(1).image().unwrap();
    let mut refused = |form: u8, level: u8| {
        image.data = [&[form, level], &image.data[2..]].concat().into();
        Group::successor_record(&founders(&["x"]), &image, List::default(), 1).unwrap_err()
    };
    // A snapshot in the format that includes a cluster level, with an unsupported cluster level.
    assert!(refused(2, 9).contains(&format!("it has level 9, and this build supports levels up to {}", Level::NEWEST)));
    assert!(refused(7, 9).contains("format 7"));
}

#[test]
fn only_the_first_founder_can_start_a_restored_cluster_and_any_can_continue_it() {
    const INDEX: u64 = 1 << 50;
    let mut lost = Net::new(1, 3, Config::default());
    lost.await_leader();
    lost.submit(1, 7, NO_WAIT);
    lost.run(SECOND);
    let image = lost.group(1).image().unwrap();
    let members = founders(&["x", "y", "z"]);
    let disk = |record: Result<_, String>| Recovered { snapshot: Some(record.unwrap()), ..Recovered::default() };
    let mut net = Net::new(0, 4, Config::default());
    (2..=3).for_each(|id| net.add_host(id, disk(Group::waiting_record(&members, &image, List::default()))));
    net.run(5 * SECOND);
    assert!(net.leaders.is_empty(), "{:?}", net.leaders);

    // The third founding member is partitioned while the first one is the leader.
    net.cut.extend([(1, 3), (3, 1)]);
    net.add_host(1, disk(Group::successor_record(&members, &image, List::default(), INDEX)));
    assert_eq!(net.await_leader(), 1);
    net.crash(1);
    assert_eq!(net.await_leader(), 2);
    net.submit(2, 8, NO_WAIT);
    net.run(SECOND);
    assert_eq!(items(&net, 3), [7, 8]);
    assert!(net.group(3).status().applied > INDEX);
    assert_eq!(net.group(3).status().role, gossip_core::consensus::Role::Follower);
}
