//! Jobs with bad items and broken machines.

use std::process::Child;
use std::time::Duration;

use gossip_client::{Client, Cursor, LeaseGuard, LeaseOptions, Options};
use gossip_common::job::ShardState;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::fixture::{Fixture, expect_exit, runs, sorted_numbers, until};

fn failed(fixture: &Fixture, fields: &[&str]) -> Value {
    let listed = fixture.node.json("run failed r");
    let select = |item: &Value| fields.iter().map(|field| item[field].clone()).collect::<Value>();
    listed["failed"].as_array().unwrap().iter().map(select).collect()
}

#[test]
fn bad_items_are_set_aside_alone_and_can_be_retried_or_skipped() {
    let fixture = Fixture::with_job("--ids 0..30");
    let script = "echo $1; case $1 in
        0) [ -e fixed ] || { echo >> tries; printf 'first\\nlast\\n' >&2; exit 3; } ;;
        7) kill -9 $$ ;;
    esac";
    let (out, _) = expect_exit(5, fixture.worker("--worker w", script).output());
    assert_eq!(sorted_numbers(&out), Vec::from_iter((1..30).filter(|item| *item != 7)));
    assert_eq!(fixture.file("tries").lines().count(), 3);
    assert_eq!(
        failed(&fixture, &["item", "worker", "tries", "exit_code", "signal", "stderr"]),
        json!([["0", "w", 3, 3, null, ["first", "last"]], ["7", "w", 3, null, "SIGKILL", []]])
    );
    assert_eq!(expect_exit(5, fixture.command("wait r").output()).0, "r: 28 of 30, 2 failed\n");

    fixture.write("fixed", "");
    assert_eq!(fixture.node.ctl("run skip r 7 8").code, 1, "8 has not failed, so nothing is skipped");
    assert_eq!(fixture.node.json("run retry r")["retried"], json!(2));
    assert_eq!(expect_exit(5, fixture.worker("--tries 1", script).output()).0, "0\n");
    assert_eq!(fixture.node.json("run skip r 7")["skipped"], json!(1));
    assert_eq!(expect_exit(0, fixture.command("wait r").output()).0, "r: 29 of 30, 1 skipped, done\n");
    assert_eq!(fixture.node.json("run failed r --skipped")["failed"][0]["item"], json!("7"));
}

#[test]
fn a_failing_batch_is_narrowed_down_to_its_bad_item() {
    let fixture = Fixture::with_job("--ids 100..300");
    let script = "[ $1 -gt 177 ] || [ $2 -le 177 ] && seq $1 $(($2 - 1))";
    let (out, _) = expect_exit(5, fixture.worker("--batch 50 --tries 1", script).args(["{from}", "{to}"]).output());
    assert_eq!(sorted_numbers(&out), Vec::from_iter((100..300).filter(|item| *item != 177)));
    assert_eq!(failed(&fixture, &["item", "items"]), json!([["177", 1]]));
}

#[test]
fn many_adjacent_bad_items_do_not_stop_a_working_machine() {
    let fixture = Fixture::with_job("--ids 0..100");
    let (out, _) = expect_exit(5, fixture.worker("-j 2 --tries 1", "[ $1 -ge 20 ] && echo $1").output());
    assert_eq!(sorted_numbers(&out), Vec::from_iter(20..100));
    assert_eq!(fixture.node.json("run progress r")["items"]["failed"], json!(20));
}

#[test]
fn a_broken_machine_stops_and_uses_no_tries() {
    let fixture = Fixture::with_job("--ids 0..16");
    let (_, err) = expect_exit(6, fixture.worker("-j 4 --tries 2", "echo no module >&2; exit 1").output());
    assert!(err.contains("items failed in a row"), "{err}");
    assert_eq!(failed(&fixture, &["item"]), json!([]));
    // Every item now needs both of its attempts.
    let (out, _) = expect_exit(0, fixture.worker("-j 4 --tries 2", "! mkdir $1 2>/dev/null && echo $1").output());
    assert_eq!(sorted_numbers(&out), Vec::from_iter(0..16));
}

#[test]
fn a_machine_that_breaks_leaves_its_items_to_another() {
    let fixture = Fixture::with_job("--ids 0..6");
    let script = "touch started; until [ -e go ]; do sleep 0.05; done";
    let good = fixture.worker("--label l --worker good", script).spawn().unwrap();
    until("the good worker is busy", || fixture.folder.path().join("started").exists());
    let script = "mkdir once || { echo $1 >> failed; exit 1; }";
    let breaking = fixture.worker("--label l --worker breaking --tries 1", script).spawn().unwrap();
    until("an item has failed", || !fixture.file("failed").is_empty());
    // Without the other worker, the item would be parked after 2 s.
    std::thread::sleep(Duration::from_secs(3));
    fixture.write("go", "");
    expect_exit(0, good.wait_with_output());
    expect_exit(0, breaking.wait_with_output());
}

#[tokio::test]
async fn a_worker_that_holds_its_leases_only_briefly_counts_as_active() {
    let fixture = Fixture::with_job("--ids 0..12");
    let script = "mkdir once || { echo $1 >> failed; exit 1; }";
    let breaking = fixture.worker("-j 4 --tries 1", script).spawn().unwrap();
    until("all other items have failed", || fixture.file("failed").lines().count() == 11);
    let client = Client::lazy(vec![fixture.node.process.address.clone()], Options::default()).unwrap();
    while let Some(guard) = LeaseGuard::next(&client, "r", "quick", LeaseOptions::default()).await.unwrap() {
        let key = guard.grant().cursor.as_ref().map_or(&guard.range().start, |cursor| &cursor.key).clone();
        let token = ShardState { completed: true, ..ShardState::default() }.encode();
        guard.complete(client.op_id(), Some(Cursor { key, token })).await.unwrap();
        sleep(Duration::from_millis(400)).await;
        assert_eq!(failed(&fixture, &["item"]), json!([]));
    }
    expect_exit(0, breaking.wait_with_output());
}

/// Starts a worker that fails its item once the file `go` exists.
fn broken_worker(fixture: &Fixture) -> Child {
    let script = "touch started; until [ -e go ]; do sleep 0.05; done; exit 1";
    let broken = fixture.worker("--label l --worker broken --tries 1", script).spawn().unwrap();
    until("the broken worker is busy", || fixture.folder.path().join("started").exists());
    broken
}

/// Starts a worker whose claim queues after that of the broken worker, which first leaves its item to others for 2 s.
async fn later_good_worker(fixture: &Fixture) -> Child {
    sleep(Duration::from_secs(3)).await;
    let good = fixture.worker("--label l --worker good", "true").spawn().unwrap();
    sleep(Duration::from_secs(2)).await;
    good
}

#[tokio::test]
async fn an_item_is_offered_again_after_an_unresponsive_worker_has_held_it() {
    let fixture = Fixture::with_job("--ids 0..1");
    let client = Client::lazy(vec![fixture.node.process.address.clone()], Options::default()).unwrap();
    let broken = broken_worker(&fixture);
    fixture.write("go", "");
    let minute = Duration::from_secs(60);
    let grant = client.claim(client.op_id(), "r", "unresponsive", minute, minute).await.unwrap();
    let good = later_good_worker(&fixture).await;
    client.release(client.op_id(), "r", &grant.lease).await.unwrap();
    expect_exit(0, good.wait_with_output());
    expect_exit(0, broken.wait_with_output());
}

#[tokio::test]
async fn an_item_is_offered_again_after_a_pause_of_the_job() {
    let fixture = Fixture::with_job("--ids 0..1");
    let broken = broken_worker(&fixture);
    fixture.node.json("run limit r 0");
    fixture.write("go", "");
    let good = later_good_worker(&fixture).await;
    fixture.node.json("run limit r none");
    expect_exit(0, good.wait_with_output());
    expect_exit(0, broken.wait_with_output());
}

#[test]
fn an_item_that_a_shell_would_execute_is_set_aside() {
    let fixture = Fixture::empty();
    fixture.write("list", "x; touch run\nplain\n");
    expect_exit(0, fixture.command("run create r --lines list").output());
    let (out, _) = expect_exit(5, fixture.worker("--tries 1", "trap 'echo {}' EXIT").output());
    assert_eq!(out, "plain\n");
    assert_eq!(failed(&fixture, &["item"]), json!([["x; touch run"]]));
    assert!(!fixture.folder.path().join("run").exists());
}

#[test]
fn a_script_that_would_ignore_part_of_a_batch_is_rejected() {
    let fixture = Fixture::with_job("--ids 0..10");
    fixture.write("one.sh", "#!/usr/bin/env bash\necho \"$1\"\n");
    for command in ["./one.sh {}", "sh one.sh {}", "sh -c echo${IFS}$GOSSIP_ITEM sh {}"] {
        let (_, err) = expect_exit(254, fixture.command(&format!("work r --batch 5 -- {command}")).output());
        assert!(err.contains("would ignore most items"), "{err}");
    }
    let (out, _) = expect_exit(0, fixture.worker("--batch 5", "for id; do echo $id; done").arg("{}").output());
    assert_eq!(sorted_numbers(&out), Vec::from_iter(0..10));
}

#[test]
fn a_stalled_command_fails_even_if_it_then_exits_with_zero() {
    let fixture = Fixture::with_job("--dates 2024-02-28..2024-03-02");
    let script = "[ $1 != 2024-02-29 ] || { trap 'exit 0' TERM; sleep 600 & wait; }";
    expect_exit(5, fixture.worker("--stall 3s --tries 1", script).output());
    assert_eq!(failed(&fixture, &["item", "cause"]), json!([["2024-02-29", "stalled"]]));
}

#[test]
fn an_item_that_kills_its_supervisor_leaves_no_process() {
    let fixture = Fixture::with_job("--ids 0..2");
    let script = "[ $1 = 1 ] || { setsid sleep 600 & echo $! >> pids; kill -9 $PPID; wait; }";
    expect_exit(5, fixture.worker("--tries 1", script).output());
    assert!(!runs(fixture.pids(1)[0]));
    assert_eq!(failed(&fixture, &["item", "cause"]), json!([["0", "the worker died"]]));
}

#[test]
fn an_item_that_kills_its_worker_is_set_aside_but_not_its_neighbours() {
    let fixture = Fixture::with_job("--ids 0..6");
    // Item 0 is running at each crash, unless item 0 or item 3 runs alone.
    let script =
        "case $1 in 0) sleep 1.5 ;; 3) read -r _ _ _ worker _ < /proc/$PPID/stat; kill -9 $worker; sleep 60 ;; esac
        echo $1 >> seen";
    let mut exits = (0..12).map(|_| fixture.worker("-j 2 --lease 2s", script).output().unwrap().status.code());
    assert_eq!(exits.find(Option::is_some), Some(Some(5)));
    assert_eq!(failed(&fixture, &["item", "cause"]), json!([["3", "the worker died"]]));
    let mut seen = sorted_numbers(&fixture.file("seen"));
    seen.dedup();
    assert_eq!(seen, [0, 1, 2, 4, 5]);
}

#[test]
fn a_success_that_started_before_a_failure_does_not_blame_the_item() {
    let fixture = Fixture::with_job("--ids 0..4");
    let script = "touch started; until [ -e go ]; do sleep 0.05; done";
    let good = fixture.worker("--label l --worker good", script).spawn().unwrap();
    until("the good worker is busy", || fixture.folder.path().join("started").exists());
    // This worker's first command succeeds, but only after a later command has failed.
    let script =
        "if mkdir once; then until [ -s failed ]; do sleep 0.05; done; sleep 0.2; else echo >> failed; exit 1; fi";
    let breaking = fixture.worker("--label l --worker breaking -j 2 --tries 2", script).spawn().unwrap();
    until("an item has had its tries", || fixture.file("failed").lines().count() >= 2);
    std::thread::sleep(Duration::from_secs(1));
    fixture.write("go", "");
    expect_exit(0, good.wait_with_output());
    expect_exit(0, breaking.wait_with_output());
}
