//! Reads, which are paginated and limited to one tenant.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::{MAX_METADATA, MAX_PAGE, MAX_PAGE_BYTES};
use gossip_core::coordination::*;
use gossip_core::level::Level;

use crate::kit::*;

fn names(world: &World, after: Option<&str>, status: Option<ShardStatus>, limit: usize) -> (Vec<String>, bool) {
    let query = Query::Shards { run: run_id("r"), after: after.map(shard_id), status, omit_metadata: false, limit };
    match world.read(query) {
        Ok(View::Shards { shards, more }) => (shards.into_iter().map(|s| s.shard.to_string()).collect(), more),
        other => panic!("{other:?}"),
    }
}

#[test]
fn shards_are_paginated_by_name() {
    let ranges = [("d", "a", "b"), ("b", "b", "c"), ("a", "c", "d"), ("c", "d", "e")];
    let mut world = World::with_roots(ranges.map(|(name, start, end)| spec(name, start, end)).to_vec());
    assert_eq!(names(&world, None, None, 2), (vec!["a".into(), "b".into()], true));
    assert_eq!(names(&world, Some("b"), None, 2), (vec!["c".into(), "d".into()], false));
    assert_eq!(names(&world, Some("d"), None, 2), (vec![], false));
    assert_eq!(names(&world, Some("bb"), None, 9), (vec!["c".into(), "d".into()], false));

    world.grant("b", "w");
    world.ok("r", park("b", "w", 1));
    world.grant("d", "w");
    world.ok("r", park("d", "w", 1));
    assert_eq!(names(&world, None, Some(ShardStatus::Parked), 1), (vec!["b".into()], true));
    assert_eq!(names(&world, Some("b"), Some(ShardStatus::Parked), 1), (vec!["d".into()], false));
    assert_eq!(names(&world, None, Some(ShardStatus::Active), 2), (vec!["a".into(), "c".into()], false));
    assert_eq!(names(&world, None, Some(ShardStatus::Done), 2), (vec![], false));
}

#[test]
fn runs_are_sorted_by_name_and_limited_to_the_tenant() {
    let mut world = World::one_shard();
    for run in ["c", "a", "b"] {
        world.ok(run, Op::CreateRun { metadata: Vec::new() });
    }
    let page =
        |world: &World, after: Option<&str>, limit| match world.read(Query::Runs { after: after.map(run_id), limit }) {
            Ok(View::Runs { runs, more }) => (runs.into_iter().map(|r| r.run.to_string()).collect::<Vec<_>>(), more),
            other => panic!("{other:?}"),
        };
    assert_eq!(page(&world, None, 3), (vec!["a".into(), "b".into(), "c".into()], true));
    assert_eq!(page(&world, Some("c"), 3), (vec!["r".into()], false));
    world.tenant = "u";
    assert_eq!(page(&world, None, 3), (vec![], false));
}

#[test]
fn a_page_holds_one_to_a_thousand_rows() {
    let world = World::one_shard();
    for limit in [0, MAX_PAGE + 1, usize::MAX] {
        let refused = world.read(Query::Runs { after: None, limit });
        assert!(matches!(&refused, Err(Rejection::InvalidArgument(i)) if i.field == "page_size"), "{refused:?}");
    }
    assert_eq!(names(&world, None, None, MAX_PAGE), (vec!["s".into()], false));
}

#[test]
fn a_page_ends_at_its_size_limit_without_losing_rows() {
    let name = |i: u32| format!("s{i:03}");
    let key = |i: u32| format!("k{i:03}");
    let heavy = |i| ShardSpec { metadata: vec![7; MAX_METADATA], ..spec(&name(i), &key(i), &key(i + 1)) };
    let world = World::with_roots((0..200).map(heavy).collect());
    let mut seen = Vec::new();
    let mut pages = 0;
    let mut after = None;
    loop {
        let (page, more) = names(&world, after.as_deref(), None, MAX_PAGE);
        assert!(page.len() * MAX_METADATA <= MAX_PAGE_BYTES, "{} rows", page.len());
        after = page.last().cloned();
        seen.extend(page);
        pages += 1;
        if !more {
            break;
        }
    }
    assert_eq!(seen, (0..200).map(name).collect::<Vec<_>>());
    assert_eq!(pages, 4, "200 rows of just over 16 KiB fill four pages");
}

#[test]
fn missing_runs_and_shards_are_not_found() {
    let world = World::one_shard();
    let shard = |run: &str, shard: &str| world.read(Query::Shard { run: run_id(run), shard: shard_id(shard) });
    assert_eq!(shard("r", "x"), Err(Rejection::ShardNotFound));
    assert_eq!(shard("x", "s"), Err(Rejection::RunNotFound));
    let list = Query::Shards { run: run_id("x"), after: None, status: None, omit_metadata: false, limit: 1 };
    assert_eq!(world.read(list), Err(Rejection::RunNotFound));
}

#[test]
fn active_shards_and_live_leases_are_counted_as_of_the_last_entry() {
    let ranges = [("a", "a", "b"), ("b", "b", "c"), ("c", "c", "d"), ("d", "d", "e")];
    let mut world = World::with_roots(ranges.map(|(name, start, end)| spec(name, start, end)).to_vec());
    let loads = |world: &World| {
        let totals = world.state.totals();
        (totals.by_status.active, totals.leases)
    };
    assert_eq!(loads(&world), (4, 0));
    for shard in ["a", "b", "c"] {
        world.grant(shard, "w");
    }
    world.ok("r", complete("c", "w", 1));
    assert_eq!(loads(&world), (3, 2), "a lease ends with its shard");
    world.now += LEASE - 1;
    world.ok("r", renew("b", "w", 1, LEASE));
    assert_eq!(loads(&world), (3, 2));
    world.now += 1;
    assert_eq!(loads(&world), (3, 2), "only entries advance the clock");
    world.grant("d", "w");
    assert_eq!(loads(&world), (3, 2), "the lease on a expires at its deadline, even without a claim");
    assert_eq!(granted(world.ok("r", claim("v"))).shard, shard_id("a"));
    assert_eq!(loads(&world), (3, 3));
    world.state.restore(&world.state.snapshot()).unwrap();
    assert_eq!(loads(&world), (3, 3));
}

#[test]
fn a_survey_finds_the_longest_stall_among_more_leases_than_one_step_visits() {
    let names: Vec<String> = (0..2_500).map(|number| format!("{number:04}")).collect();
    let mut world = World::with_roots(names.iter().map(|name| spec(name, name, &format!("{name}z"))).collect());
    world.state.set_level(Level::NEWEST);

    // The oldest grant has the last deadline, so it is visited last.
    world.grant(&names[0], "w");
    world.now += 7;
    names[1..].iter().for_each(|name| _ = world.grant(name, "w"));
    world.ok("r", renew(&names[0], "w", 1, 2 * LEASE));

    let unfinished = Survey::default().step(&world.state).step(&world.state);
    assert_eq!((unfinished.is_complete(), unfinished.longest_stall), (false, Some(0)));
    assert_eq!(Survey::of(&world.state).longest_stall, Some(7));
}
