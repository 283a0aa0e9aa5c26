//! A cluster that is restored from a backup, in which the original cluster's leases and fences are invalid.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::*;

use crate::kit::*;

const RISE: u64 = 1 << 32;

#[test]
fn leases_and_fences_of_the_original_cluster_are_invalid() {
    let mut world = World::with_roots(vec![spec("a", "", "g"), spec("b", "g", "p"), spec("c", "p", "")]);
    world.apply("r", 7, acquire("a", "w")).unwrap();
    world.ok("r", checkpoint("a", "w", 1, "c"));
    world.grant("b", "w");
    world.ok("r", complete("b", "w", 1));
    world.grant("c", "w");
    world.ok("r", replace("c", "w", 1, &["t"]));
    world.state.take_over(RISE);
    world.state.check_invariants().unwrap();
    assert_eq!((world.state.totals().leases, world.shard("a").lease), (0, None));
    let past = Rejection::FenceMismatch { current: Fence(RISE) };
    assert_eq!(world.apply("r", 100, checkpoint("a", "w", 1, "d")), Err(past));
    assert_eq!(world.shard("a").cursor, Some(cursor("c")), "a Done shard stays Done");
    assert_eq!(world.shard("b").status, ShardStatus::Done);

    // A retry still gets its original response, but that lease is no longer valid.
    let answered = granted(world.apply("r", 7, acquire("a", "w")).unwrap());
    assert_eq!(answered.fence, Fence(1));
    let mut fences = Vec::new();
    for op_id in 101..104 {
        fences.push(granted(world.apply("r", op_id, claim("w")).unwrap()).fence.0);
    }
    assert!(fences.iter().all(|fence| *fence > RISE), "{fences:?}");
}

#[test]
fn runs_and_tenants_created_after_the_backup_get_higher_fences() {
    let mut world = World::with_roots(vec![spec("a", "", "")]);
    world.state.take_over(RISE);
    for tenant in ["t", "new"] {
        world.tenant = tenant;
        world.ok("later", Op::CreateRun { metadata: Vec::new() });
        world.ok("later", register(vec![spec("s", "", "")], true));
        let grant = granted(world.apply("later", 50, claim("w")).unwrap());
        assert!(grant.fence.0 > RISE, "{tenant}: {grant:?}");
    }
}
