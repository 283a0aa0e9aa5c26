//! The list of changed runs, from which a node wakes watchers.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::*;

use crate::kit::*;

fn runs_since(world: &World, count: u64) -> Option<Vec<String>> {
    Some(world.state.changes().since(count)?.map(|(_, run)| run.to_string()).collect())
}

#[test]
fn every_accepted_command_is_listed_and_no_rejected_one() {
    let mut world = World::with_roots(vec![spec("a", "", "")]);
    let count = world.state.changes().count();
    assert_eq!(runs_since(&world, count).unwrap(), [""; 0]);
    world.ok("other", Op::CreateRun { metadata: Vec::new() });
    world.grant("a", "w");
    world.apply("r", 900, acquire("a", "x")).unwrap_err();
    world.ok("other", Op::CancelRun { reason: String::new() });
    world.ok("other", Op::DeleteRun);
    assert_eq!(runs_since(&world, count).unwrap(), ["other", "r", "other", "other"]);
}

#[test]
fn any_run_may_have_changed_after_a_snapshot_or_very_many_changes() {
    let mut world = World::with_roots(vec![spec("a", "", "")]);
    let count = world.state.changes().count();
    let snapshot = world.state.snapshot();
    world.state.restore(&snapshot).unwrap();
    assert_eq!(runs_since(&world, count), None);

    let count = world.state.changes().count();
    world.grant("a", "w");
    for _ in 0..5_000 {
        world.ok("r", renew("a", "w", 1, LEASE));
    }
    assert_eq!(runs_since(&world, count), None);
    assert_eq!(runs_since(&world, count + 5_000).unwrap(), ["r"]);
}
