//! Retention, and jobs that meet a full quota.

use serde_json::{Value, json};

use super::Node;
use super::fixture::{Fixture, expect_exit, sorted_numbers, until};

/// A job that cannot get a second shard.
fn job_at_its_quota(flags: &str) -> Fixture {
    let fixture = Fixture::with_job(flags);
    fixture.node.json("quota set default --bytes 1");
    fixture
}

fn failed_items(fixture: &Fixture) -> Value {
    fixture.node.json("run failed r")["failed"].as_array().unwrap().iter().map(|entry| entry["item"].clone()).collect()
}

#[test]
fn an_ended_run_is_deleted_after_its_retention() {
    let fixture = Fixture::with_job("--ids 0..2 --retain 1s");
    let node = &fixture.node;
    node.json("run create kept --retain 1s");
    assert_eq!(node.json("run get kept")["retention_ms"], json!(1_000));
    node.json("run retain kept forever");
    node.json("run cancel kept");
    expect_exit(0, fixture.command("work r -- true").output());
    until("r is deleted", || node.ctl("run get r").err.contains("RUN_NOT_FOUND"));
    assert_eq!(node.json("run get kept")["retention_ms"], Value::Null);
}

#[test]
fn an_older_cluster_refuses_and_changes_nothing() {
    let node = Node::with_flags(&["--hold-level", "2"]);
    for (line, code) in [
        ("run create r --retain 1h", 1),
        ("run create r --ids 0..9 --retain 1h", 1),
        ("run create r --pool", 1),
        ("quota set default --runs 5", 1),
        ("lock l -- echo ran", 251),
    ] {
        let ended = node.ctl(line);
        assert!(ended.code == code && ended.err.contains("LEVEL_TOO_LOW") && ended.out.is_empty(), "{line}: {ended:?}");
    }
    assert_eq!(node.json("run list")["runs"], json!([]));
}

#[test]
fn a_job_that_is_refused_halfway_says_how_to_continue() {
    let fixture = Fixture::empty();
    let mut random = fastrand::Rng::with_seed(1);
    let mut line = || (0..15_000).map(|_| random.u8(b' '..=b'~')).chain(*b"\n").collect::<Vec<_>>();
    fixture.write("list", (0..70).flat_map(|_| line()).collect::<Vec<_>>());
    fixture.node.json("quota set default --shards 65");
    let (_, err) = expect_exit(1, fixture.command("run create r --lines list").output());
    assert!(err.contains("LIMIT_EXCEEDED") && err.contains("partly stored") && err.contains("run delete r"), "{err}");
    fixture.node.json("quota set default --shards default");
    assert_eq!(expect_exit(0, fixture.command("run create r --lines list").output()).0, "r: 70 items, active\n");
}

#[test]
fn a_job_finishes_at_a_full_quota() {
    let fixture = job_at_its_quota("--ids 0..20");
    let (out, _) = expect_exit(0, fixture.worker("-j 3", "sleep 0.02; echo $1").output());
    assert_eq!(sorted_numbers(&out), Vec::from_iter(0..20));
    assert_eq!(fixture.node.json("run get r")["counts"]["done"], json!(1));
}

#[test]
fn bad_items_at_a_full_quota_do_not_block_the_others() {
    let fixture = job_at_its_quota("--ids 0..12");
    let script = "case $1 in 2|7|11) [ -e fixed$1 ] || exit 3 ;; esac; echo $1";
    let work = |code| sorted_numbers(&expect_exit(code, fixture.worker("-j 2 --tries 1", script).output()).0);
    assert_eq!(work(5), [0, 1, 3, 4, 5, 6, 8, 9, 10]);
    assert_eq!(failed_items(&fixture), json!(["2", "7", "11"]));
    assert_eq!(expect_exit(5, fixture.command("wait r").output()).0, "r: 9 of 12, 3 failed\n");
    assert_eq!(fixture.node.ctl("run skip r 7").code, 1, "that would skip the others too");

    fixture.write("fixed2", "");
    fixture.write("fixed11", "");
    assert_eq!(fixture.node.json("run retry r")["retried"], json!(3));
    assert_eq!(work(5), [2, 11]);
    assert_eq!(failed_items(&fixture), json!(["7"]));
    fixture.node.json("run skip r 7");
    assert_eq!(expect_exit(0, fixture.command("wait r").output()).0, "r: 11 of 12, 1 skipped, done\n");
}

#[test]
fn a_shard_with_failed_items_is_split_again_once_the_quota_allows() {
    let fixture = job_at_its_quota("--ids 0..12");
    let script = "case $1 in
        1|8) [ -e fixed ] || exit 3 ;;
        3) gossipctl quota set default --bytes default >&2 ;;
    esac; echo $1";
    let work = |code| sorted_numbers(&expect_exit(code, fixture.worker("-j 2 --tries 1", script).output()).0);
    assert_eq!(work(5), [0, 2, 3, 4, 5, 6, 7, 9, 10, 11]);
    assert_eq!(failed_items(&fixture), json!(["1", "8"]));
    assert!(fixture.node.json("run get r")["counts"]["done"].as_u64() > Some(0));
    fixture.write("fixed", "");
    fixture.node.json("run retry r");
    assert_eq!(work(0), [1, 8]);
}

#[test]
fn a_broken_machine_at_a_full_quota_sets_nothing_aside() {
    let fixture = job_at_its_quota("--ids 0..5");
    expect_exit(6, fixture.worker("--tries 1 --max-failures 2", "exit 1").output());
    let (out, _) = expect_exit(0, fixture.worker("", "echo $1").output());
    assert_eq!(sorted_numbers(&out), Vec::from_iter(0..5));
}
