//! A snapshot contains the whole state, and has the same bytes on every node.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::*;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;

use crate::kit::*;

fn busy() -> World {
    let mut world = World::with_roots(vec![spec("a", "", "g"), spec("b", "g", "p"), spec("c", "p", "")]);
    world.apply("r", 7, acquire("a", "w")).unwrap();
    world.ok("r", checkpoint("a", "w", 1, "c"));
    world.ok("r", residual("a", "w", 1, "d"));
    world.grant("b", "w");
    world.ok("r", replace("b", "w", 1, &["h", "i"]));
    world.grant("c", "v");
    world.ok("r", park("c", "v", 1));
    world.ok("gone", Op::CreateRun { metadata: Vec::new() });
    world.ok("gone", Op::FailRun { reason: "x".into() });
    world.ok("gone", Op::DeleteRun);
    world.tenant = "u";
    world.ok("q", Op::CreateRun { metadata: b"m".to_vec() });
    world.tenant = "t";
    world
}

#[test]
fn a_restored_state_behaves_like_the_original() {
    let mut first = busy();
    let bytes = first.state.snapshot();
    let mut second = World::empty(Quotas { shards_per_tenant: 1, runs_per_tenant: 1 }, Planted::NONE);
    second.state.restore(&bytes).unwrap();
    (second.now, second.index) = (first.now, first.index);
    assert_eq!(second.state.snapshot(), bytes);
    assert_eq!(second.state.quotas(), first.state.quotas());
    assert_eq!((second.state.clock(), second.state.totals()), (first.state.clock(), first.state.totals()));

    first.now += LEASE;
    second.now += LEASE;
    let ops = [
        (7, acquire("a", "w")),
        (100, claim("x")),
        (101, claim("x")),
        (102, claim("x")),
        (103, unpark("c")),
        (104, claim("x")),
        (105, acquire("b~2", "y")),
        (106, acquire("b~2", "z")),
        (107, checkpoint("a", "w", 1, "cc")),
        (108, Op::CancelRun { reason: "end".into() }),
        (109, Op::DeleteRun),
    ];
    for (op_id, op) in ops {
        assert_eq!(first.apply("r", op_id, op.clone()), second.apply("r", op_id, op.clone()), "{op:?}");
        assert_eq!(first.state.snapshot(), second.state.snapshot(), "{op:?}");
    }
}

/// Ending a run leaves its records as they are. Only a restored state stores the cancellation in them.
#[test]
fn a_cancelled_run_reads_the_same_and_leaves_the_same_fences_after_a_restore() {
    use ShardStatus::{Active, Cancelled, Done, Parked, Split};
    // Two cases: the shard with the highest fence is already finished, or the cancellation raises its fence.
    for (last, next_fence) in [(complete("a", "w", 2), 3), (park("a", "w", 2), 4)] {
        let [kept, restored] = [false, true].map(|restore| {
            let mut world = busy();
            world.now += LEASE;
            world.grant("a", "w");
            world.ok("r", last.clone());
            world.grant("b~1", "w");
            world.ok("r", Op::CancelRun { reason: String::new() });
            if restore {
                world.state.restore(&world.state.snapshot()).unwrap();
            }
            let lists = [None, Some(Active), Some(Parked), Some(Done), Some(Split), Some(Cancelled)].map(|status| {
                world.read(Query::Shards { run: run_id("r"), after: None, status, omit_metadata: false, limit: 5 })
            });
            let seen = (lists, world.run("r"), world.state.snapshot());
            world.ok("r", Op::DeleteRun);
            world.ok("r", Op::CreateRun { metadata: Vec::new() });
            world.ok("r", register(vec![spec("a", "", "")], true));
            assert_eq!(world.grant("a", "w").fence, Fence(next_fence));
            seen
        });
        assert_eq!(kept, restored);
    }
}

#[test]
fn the_fields_of_level_1_are_written_only_from_that_level_on() {
    let mut world = busy();
    assert_eq!(world.state.snapshot()[0], 2, "the format of level 0");
    world.state.set_level(Level(1));
    world.now += LEASE;
    world.ok("r", acquire("a", "w"));
    world.ok("r", checkpoint("a", "w", 2, "cc"));
    let bytes = world.state.snapshot();
    let moved = world.shard("a").moved;
    assert_eq!((bytes[0], moved), (3, Some(Stamp(world.now))));
    world.state.restore(&bytes).unwrap();
    assert_eq!((world.state.snapshot(), world.shard("a").moved), (bytes, moved));
}

#[test]
fn a_retry_reports_the_original_entry_even_after_a_restart() {
    let mut world = World::one_shard();
    world.state.set_level(Level::NEWEST);
    let place = |world: &mut World, op_id: u128, op: Op| {
        world.apply("r", op_id, op).unwrap();
        (world.index, world.state.effect(world.index))
    };
    let granted = place(&mut world, 50, acquire("s", "w"));
    assert_eq!(granted.0, granted.1);
    assert_eq!(place(&mut world, 50, acquire("s", "w")).1, granted.0);
    world.refused("r", acquire("s", "w"));
    assert_eq!(world.state.effect(world.index), 0, "a rejection has no effect index");
    place(&mut world, 51, Op::FailRun { reason: "x".into() });
    let deleted = place(&mut world, 52, Op::DeleteRun);
    let bytes = world.state.snapshot();
    world.state.restore(&bytes).unwrap();
    assert_eq!(place(&mut world, 52, Op::DeleteRun).1, deleted.0);
    // At cluster level 0, the index of a deletion is not kept.
    let mut old = World::one_shard();
    place(&mut old, 51, Op::FailRun { reason: "x".into() });
    place(&mut old, 52, Op::DeleteRun);
    assert_eq!(place(&mut old, 52, Op::DeleteRun).1, 0);
}

#[test]
fn failed_claims_do_not_change_the_snapshot() {
    // A claim moves expired leases within a derived index. A node that was restored from a snapshot in between must
    // behave the same.
    let with_two_expired = || {
        let mut world = busy();
        world.grant("b~2", "w");
        world.now += LEASE;
        assert_eq!(granted(world.apply("r", 49, claim("w8")).unwrap()).shard, shard_id("a"));
        world
    };
    let mut first = with_two_expired();
    let mut second = with_two_expired();
    let bytes = second.state.snapshot();
    second.state.restore(&bytes).unwrap();
    for (op_id, op) in [(50, acquire("b~2", "w9")), (51, claim("w9")), (52, claim("w9")), (53, claim("w9"))] {
        assert_eq!(first.apply("r", op_id, op.clone()), second.apply("r", op_id, op));
        assert_eq!(first.state.snapshot(), second.state.snapshot());
    }
    assert_eq!(first.shard("b~2").lease.unwrap().worker, worker_id("w9"));
}

#[test]
fn an_invalid_snapshot_is_rejected_and_changes_nothing() {
    let mut world = busy();
    let good = world.state.snapshot();
    let mut newer = good.clone();
    newer[0] += 4;
    let mut longer = good.clone();
    longer.push(0);
    let cases = [Vec::new(), newer, longer, good[..good.len() - 1].to_vec(), good[..1].to_vec(), vec![0; 100]];
    for bytes in cases {
        world.state.restore(&bytes).unwrap_err();
        assert_eq!(world.state.snapshot(), good);
    }
    let newer = world.state.restore(&[8]).unwrap_err();
    assert_eq!(newer.to_string(), "snapshot cannot be read: format 8, this build reads formats 2 to 7");
}

#[test]
fn no_flipped_byte_makes_restore_panic_or_accept_an_invalid_state() {
    let good = busy().state.snapshot();
    for at in 0..good.len() {
        for flip in [1, 0x80, 0xff] {
            let mut bytes = good.clone();
            bytes[at] ^= flip;
            let mut state = State::new(Quotas::default(), Planted::NONE);
            if state.restore(&bytes).is_ok() {
                state.check_invariants().unwrap();
            }
        }
    }
}

#[test]
fn an_empty_state_can_be_restored() {
    let mut world = World::one_shard();
    let empty = State::new(Quotas { shards_per_tenant: 5, runs_per_tenant: 6 }, Planted::NONE).snapshot();
    world.state.restore(&empty).unwrap();
    assert_eq!(world.state.totals(), Totals::default());
    assert_eq!(world.state.quotas().shards_per_tenant, 5);
}
