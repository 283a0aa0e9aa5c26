//! The rules of cluster level 2: a run's lease limit, and skipping a parked shard.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::{MAX_METADATA, MAX_PAGE, OP_LOG_PER_SHARD};
use gossip_core::coordination::*;
use gossip_core::level::Level;

use crate::kit::*;

fn three_shards() -> World {
    let mut world = World::with_roots(vec![spec("a", "", "h"), spec("b", "h", "p"), spec("c", "p", "")]);
    world.state.set_level(Level(2));
    world
}

fn limit(limit: u32) -> Op {
    Op::SetRunLimit { limit: Some(limit) }
}

fn skip(shard: &str) -> Op {
    Op::Skip { shard: shard_id(shard) }
}

fn command(op: Op) -> Command {
    Command { tenant: tenant_id("t"), run: run_id("r"), op_id: OpId(1), op }
}

fn restart(world: &mut World) {
    let bytes = world.state.snapshot();
    world.state.restore(&bytes).unwrap();
    assert_eq!(world.state.snapshot(), bytes);
}

#[test]
fn grants_stop_at_the_limit_and_resume_exactly_when_a_lease_expires() {
    let mut world = three_shards();
    world.ok("r", limit(2));
    world.grant("a", "w");
    world.now += 10;
    world.ok("r", claim("w"));
    world.now += LEASE - 11;
    for (op, reason, is_claim) in [(claim("w"), "NO_SHARD_FREE", true), (acquire("c", "w"), "LEASE_HELD", false)] {
        let rejection = world.refused("r", op);
        assert_eq!(rejection, Rejection::RunAtLimit { limit: 2, remaining_ms: Some(1), is_claim });
        assert_eq!(rejection.reason(), reason);
    }
    world.now += 1;
    world.grant("c", "w");
    // Taking over an expired lease counts as a new lease.
    assert_eq!(world.refused("r", acquire("a", "w")).reason(), "LEASE_HELD");
    world.ok("r", Op::SetRunLimit { limit: None });
    world.grant("a", "w");
}

#[test]
fn pausing_revokes_nothing_and_still_replays_earlier_grants() {
    let mut world = three_shards();
    let grant = world.apply("r", 7, acquire("a", "w"));
    world.ok("r", limit(0));
    assert_eq!(world.apply("r", 7, acquire("a", "w")), grant);
    world.ok("r", renew("a", "w", 1, LEASE));
    world.ok("r", residual("a", "w", 1, "d"));
    assert_eq!((world.run("r").leased, world.run("r").limit), (Some(1), Some(0)));
    world.ok("r", release("a", "w", 1));
    assert_eq!(world.refused("r", claim("w")).to_string(), "the run is paused: its lease limit is 0");
}

#[test]
fn a_limit_can_be_set_before_the_start_but_not_after_the_end() {
    let mut world = three_shards();
    world.ok("q", Op::CreateRun { metadata: Vec::new() });
    world.ok("q", limit(0));
    assert_eq!((world.run("q").limit, world.run("r").limit), (Some(0), None));
    world.ok("q", Op::CancelRun { reason: String::new() });
    assert_eq!(world.refused("q", limit(1)).reason(), "RUN_ENDED");
}

#[test]
fn reads_count_only_live_leases() {
    let mut world = three_shards();
    assert_eq!(world.run("r").leased, Some(0));
    for shard in ["a", "b", "c"] {
        world.grant(shard, "w");
        world.now += 1;
    }
    for (elapsed, live) in [(LEASE - 1, 3), (LEASE, 2), (LEASE + 1, 1), (LEASE + 2, 0)] {
        world.now = 10_000 + elapsed;
        // Any entry advances the lease clock.
        world.refused("other", Op::StartRun);
        assert_eq!(world.run("r").leased, Some(live));
    }
}

#[test]
fn waiters_at_the_limit_are_woken_by_any_lease_end_and_by_a_new_limit() {
    let waiting =
        [WaitKey::Shard(tenant_id("t"), run_id("r"), shard_id("c")), WaitKey::Run(tenant_id("t"), run_id("r"))];
    let lease_ends = [release("a", "w", 1), complete("a", "w", 1), park("a", "w", 1), replace("a", "w", 1, &["d"])];
    for op in lease_ends.into_iter().chain([limit(2), Op::SetRunLimit { limit: None }]) {
        let mut world = three_shards();
        world.ok("r", limit(1));
        world.grant("a", "w");
        for (blocked, key) in [acquire("c", "w"), claim("w")].into_iter().zip(waiting.clone()) {
            let rejection = world.call("r", blocked.clone());
            assert_eq!(world.state.blocked_on(&command(blocked), &rejection), Some((key, Stamp(world.now + LEASE))));
        }
        let answer = world.call("r", op.clone());
        assert_eq!(world.state.released_by(&command(op), &answer, &queues(&waiting)), waiting);
    }
}

#[test]
fn waiters_of_a_paused_run_are_not_retried_on_a_timer() {
    let mut world = three_shards();
    world.grant("a", "w");
    world.ok("r", limit(0));
    let rejection = world.call("r", claim("w"));
    assert_eq!(world.state.blocked_on(&command(claim("w")), &rejection).unwrap().1, Stamp(u64::MAX));
}

#[test]
fn only_a_parked_shard_is_skipped_and_it_keeps_its_cursor_and_reason() {
    let mut world = three_shards();
    world.grant("a", "w");
    world.ok("r", checkpoint("a", "w", 1, "c"));
    assert_eq!(world.refused("r", skip("a")), Rejection::ShardNotParked);
    assert_eq!(world.refused("r", skip("z")), Rejection::ShardNotFound);
    world.ok("r", park("a", "w", 1));
    let parked = world.shard("a");
    assert_eq!(world.ok("r", skip("a")), Answer::Skipped);
    assert_eq!(world.shard("a"), ShardView { status: ShardStatus::Done, skipped: true, ..parked });
    for op in [skip("a"), unpark("a"), acquire("a", "w")] {
        assert_eq!(world.refused("r", op), Rejection::ShardTerminal { status: ShardStatus::Done });
    }
    for shard in ["b", "c"] {
        world.grant(shard, "w");
        world.ok("r", complete(shard, "w", 1));
    }
    let Answer::Run(run) = world.ok("r", Op::CompleteRun) else { panic!("not a run") };
    assert_eq!((run.counts.done, run.counts.skipped), (3, 1));
}

#[test]
fn limits_skips_and_their_responses_survive_a_snapshot() {
    let mut world = three_shards();
    world.grant("b", "w");
    (0..OP_LOG_PER_SHARD).for_each(|_| drop(world.ok("r", renew("b", "w", 1, LEASE))));
    world.ok("r", park("b", "w", 1));
    world.apply("r", 7, skip("b")).unwrap();
    let first = world.apply("r", 8, limit(5));
    world.ok("r", limit(1));
    let before = (world.run("r"), world.shard("b"));
    restart(&mut world);
    assert_eq!(world.apply("r", 7, skip("b")), Ok(Answer::Skipped));
    assert_eq!(world.apply("r", 8, limit(5)), first);
    assert_eq!((world.run("r"), world.shard("b")), before);
    assert_eq!((before.0.limit, before.0.counts.skipped), (Some(1), 1));
}

#[test]
fn both_operations_need_level_2() {
    let state = three_shards().state;
    let levels = [limit(1), skip("a"), unpark("a")].map(|op| state.required_level(&command(op)));
    assert_eq!(levels, [Level(2), Level(2), Level(0)]);
}

#[test]
fn children_share_their_metadata_and_listings_can_omit_it() {
    let mut world = World::with_roots(vec![ShardSpec { metadata: vec![7; MAX_METADATA], ..spec("s", "", "") }]);
    world.grant("s", "w");
    let cuts: Vec<String> = (100..300).map(|number| number.to_string()).collect();
    world.ok("r", replace("s", "w", 1, &cuts.iter().map(String::as_str).collect::<Vec<_>>()));
    assert!(world.state.snapshot().len() < 2 * MAX_METADATA);
    for (omit_metadata, fits, bytes) in [(false, false, MAX_METADATA), (true, true, 0)] {
        let query = Query::Shards { run: run_id("r"), after: None, status: None, omit_metadata, limit: MAX_PAGE };
        let Ok(View::Shards { shards, more }) = world.read(query) else { panic!("not a listing") };
        assert_eq!((shards.len() == 202, more), (fits, !fits));
        assert!(shards.iter().all(|shard| shard.metadata.len() == bytes));
    }
}
