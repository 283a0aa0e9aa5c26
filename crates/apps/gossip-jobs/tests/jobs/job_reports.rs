//! Tests of the reports about a job: its fences, its command, its running and failed items, and items that did not run.

use gossip_client::{Client, Cursor, LeaseGuard, LeaseOptions, Options, Reason};
use serde_json::json;

use super::fixture::{Fixture, expect_exit, until};

fn client(fixture: &Fixture) -> Client {
    Client::lazy(vec![fixture.node.process.address.clone()], Options::default()).unwrap()
}

async fn claim(client: &Client) -> LeaseGuard {
    LeaseGuard::claim(client, "r", "other", LeaseOptions::default()).await.unwrap()
}

/// The fences of a job's, a shard's, a lock's and a pool's command in a new cluster.
fn fences_of_a_new_cluster() -> Vec<u64> {
    let fixture = Fixture::with_job("--ids 0..1");
    until("level 3", || fixture.node.ctl("lock first --no-wait -- true").code == 0);
    let script = "set -e; gossipctl work r -- sh -c 'echo $GOSSIP_FENCE' >> fences
        gossipctl run create s; gossipctl shard register s a:.. --start; gossipctl work s -- printenv GOSSIP_FENCE >> fences
        gossipctl lock l -- printenv GOSSIP_FENCE >> fences
        echo item | gossipctl run create p --pool --lines -
        gossipctl work p -- sh -c 'echo $GOSSIP_FENCE >> fences; gossipctl run cancel p; sleep 600' || [ $? = 5 ]";
    expect_exit(0, fixture.shell(script).output());
    fixture.file("fences").lines().map(|line| line.parse().unwrap()).collect()
}

#[test]
fn every_fence_of_a_new_cluster_exceeds_those_of_an_earlier_one() {
    let [earlier, later] = [(); 2].map(|()| fences_of_a_new_cluster());
    assert_eq!((earlier.len(), later.len()), (4, 4));
    assert!(earlier.iter().max() < later.iter().min(), "{earlier:?} {later:?}");
}

#[tokio::test]
async fn items_of_a_shard_that_another_worker_has_completed_did_not_run() {
    // No cursor, the key of an item, and any other key.
    for cursor in [None, Some(Cursor::at("3")), Some(Cursor::at("3x"))] {
        let fixture = Fixture::with_job("--ids 0..9");
        let client = client(&fixture);
        let guard = claim(&client).await;
        guard.split_residual(client.op_id(), b"4".into()).await.unwrap();
        guard.complete(client.op_id(), cursor).await.unwrap();
        let (out, err) = expect_exit(5, fixture.command("work r -- echo").output());
        assert!(out.lines().count() == 5 && err.contains("4 items did not run"), "{out}{err}");
        assert_eq!(expect_exit(5, fixture.command("wait r").output()).0, "r: 5 of 9, 4 not run\n");
        let failed = fixture.node.json("run failed r")["failed"].clone();
        assert_eq!((&failed[0]["item"], &failed[0]["items"], &failed[1]), (&json!("#1 – #4"), &json!(4), &json!(null)));
        expect_exit(5, fixture.command("watch r").output());
        for line in ["run retry r", "run skip r"] {
            assert!(expect_exit(1, fixture.command(line).output()).1.contains("run reset r"));
        }
    }
}

#[tokio::test]
async fn another_worker_cannot_finish_what_a_killed_job_worker_has_begun() {
    let fixture = Fixture::with_job("--ids 0..1");
    let mut worker = fixture.worker("--lease 2s", "echo $$ > pids; sleep 600").spawn().unwrap();
    fixture.pids(1);
    worker.kill().unwrap();
    worker.wait().unwrap();
    let client = client(&fixture);
    let guard = LeaseGuard::next(&client, "r", "other", LeaseOptions::default()).await.unwrap().unwrap();
    guard.complete(client.op_id(), None).await.unwrap();
    assert_eq!(expect_exit(5, fixture.command("wait r").output()).0, "r: 0 of 1, 1 not run\n");
}

#[tokio::test]
async fn the_checkpoint_of_another_worker_marks_no_item_as_done() {
    let fixture = Fixture::with_job("--ids 0..9");
    let client = client(&fixture);
    let guard = claim(&client).await;
    guard.checkpoint(client.op_id(), Cursor::at("7")).await.unwrap();
    guard.release().await.unwrap();
    assert_eq!(fixture.node.json("run progress r")["items"]["done"], json!(0));
    expect_exit(5, fixture.command("work r -- true").output());
    assert_eq!(expect_exit(5, fixture.command("wait r").output()).0, "r: 0 of 9, 9 failed\n");
}

#[tokio::test]
async fn a_worker_of_version_0_2_completes_a_job() {
    let fixture = Fixture::with_job("--ids 0..9");
    let client = client(&fixture);
    let guard = claim(&client).await;
    let token = br#"{"running":{"worker":"other","process":1,"items":1},"crashes":0}"#.into();
    guard.checkpoint(client.op_id(), Cursor { key: b"2".into(), token }).await.unwrap();
    let progress = fixture.node.json("run progress r");
    assert_eq!((&progress["items"]["done"], &progress["running"][0]["item"]), (&json!(2), &json!("#3")));
    guard.complete(client.op_id(), None).await.unwrap();
    assert!(expect_exit(0, fixture.command("wait r").output()).0.starts_with("r: 9 of 9"));
}

#[tokio::test]
async fn the_library_refuses_a_job_and_leaves_it_unchanged() {
    let fixture = Fixture::with_job("--ids 0..3");
    let error = client(&fixture).work("r", "other", |_| async { Ok(()) }).await.unwrap_err();
    assert_eq!(error.kind(), Reason::WrongRunKind, "{error}");
    assert_eq!(fixture.node.json("run progress r")["leased"], json!(0));
    assert_eq!(expect_exit(0, fixture.command("work r -- echo").output()).0.lines().count(), 3);
}

#[test]
fn the_items_of_a_different_command_count_only_if_a_label_accepts_them() {
    let fixture = Fixture::with_job("--ids 0..3");
    let work = |code, line: &str| expect_exit(code, fixture.command(&format!("work r -j 3 {line}")).output());
    // A command that has finished nothing does not count.
    work(5, "--no-retry 1 -- false");
    fixture.node.json("run retry r");
    work(5, "--no-retry 1 -- test {} = 0");
    fixture.node.json("run retry r");

    let (out, err) = work(5, "-- echo");
    assert!(out.is_empty() && err.contains("a different command has finished items of r: test (hash "), "{out}{err}");
    let (_, flags) = err.trim().split_once("add ").unwrap();
    assert_eq!(work(0, &format!("--label new {flags} -- echo")).0.lines().count(), 2);
    work(0, &format!("{flags} --label new -- true"));
    work(5, "-- test {} = 0");

    fixture.node.json("run reset r");
    work(0, "--label new -- echo");
    work(0, "--label new -- true");
    work(5, "--label newer -- echo");
}

#[test]
fn different_commands_that_start_together_both_fail() {
    let fixture = Fixture::with_job("--ids 0..2");
    let first = fixture.worker("", "echo $$ > pids; until [ -e go ]; do sleep 0.05; done").spawn().unwrap();
    fixture.pids(1);
    let second = fixture.worker("", "touch go").output();
    for ended in [second, first.wait_with_output()] {
        assert!(expect_exit(5, ended).1.contains("different command"));
    }
}

#[tokio::test]
async fn a_different_command_can_continue_a_job_of_version_0_7_but_not_succeed_without_work() {
    for (end_of_first, code) in [("1", 0), ("2", 5)] {
        let fixture = Fixture::with_job("--ids 0..2");
        let client = client(&fixture);
        let guard = claim(&client).await;
        if end_of_first == "1" {
            guard.split_residual(client.op_id(), end_of_first.into()).await.unwrap();
        }
        let token = br#"{"crashes":0,"completed":true,"usage":{"command":"a","hash":1,"started_ms":1,"updated_ms":1}}"#;
        guard.complete(client.op_id(), Some(Cursor { key: b"0".into(), token: token.into() })).await.unwrap();
        assert!(expect_exit(code, fixture.command("work r -- true").output()).1.contains("different command"));
    }
}

#[test]
fn the_cluster_stores_no_argument_and_no_secret_from_stderr() {
    let fixture = Fixture::with_job("--ids 0..1");
    let mut worker =
        fixture.worker("--no-retry 1", r#"echo "$DB_PASSWORD was refused in $PWD, $3 for $*" >&2; exit 1"#);
    worker
        .args(["-pZq7w", "--password", "Zq7w-3", "{}"])
        .env("DB_PASSWORD", "Zq7w-2")
        .env("PWD", fixture.folder.path());
    assert!(expect_exit(5, worker.output()).1.contains("Zq7w-2 was refused"));

    assert_eq!(fixture.node.json("run progress r")["command"], json!("sh"));
    let line = format!("*** was refused in {}, *** for -p***", fixture.folder.path().display());
    assert_eq!(fixture.node.json("run failed r")["failed"][0]["stderr"], json!([line]));
    let shards = fixture.node.json("shard list r").to_string();
    assert!(!shards.contains("Zq7w") && !shards.contains("5a713777"), "{shards}");
}

#[test]
fn progress_shows_the_running_item_with_the_fence_that_its_command_sees() {
    let fixture = Fixture::with_job("--ids 41..42");
    let worker =
        fixture.worker("--worker me", "echo $GOSSIP_FENCE > fence; until [ -e go ]; do sleep 0.05; done").spawn();
    let running = || fixture.node.json("run progress r")["running"][0].clone();
    until("the fence is recorded", || {
        fixture.file("fence").trim().parse::<u64>().is_ok_and(|fence| running()["fence"] == fence)
    });
    let item = running();
    assert!(
        item["item"] == json!("41") && item["worker"] == json!("me") && item["age_ms"].as_u64() > Some(0),
        "{item}"
    );
    let out = fixture.node.ctl("run progress r").out;
    for text in ["\ncommand   sh\nhash      ", "\nstarted   2", "\n41 ", fixture.file("fence").trim()] {
        assert!(out.contains(text), "{text}: {out}");
    }
    fixture.write("go", "");
    expect_exit(0, worker.unwrap().wait_with_output());
    let progress = fixture.node.json("run progress r");
    assert!(progress["running"] == json!([]) && progress["duration_ms"].as_u64() > Some(0), "{progress}");
}

#[test]
fn failures_are_grouped_and_a_long_item_does_not_widen_the_table() {
    let fixture = Fixture::empty();
    let long = format!("bad/{}", "x".repeat(300));
    fixture.write("list", format!("good\nbad/1\nbad/2\n{long}\nodd\nfine\n"));
    expect_exit(0, fixture.command("run create r --lines list").output());
    let script = r#"case $1 in bad*) echo "cannot read ${1#*/}" >&2; exit 1;; odd) exit 2;; esac"#;
    expect_exit(5, fixture.worker("--tries 1 --worker me", script).output());
    let causes = json!([
        { "items": 3, "cause": "exit code 1", "message": "cannot read {}" },
        { "items": 1, "cause": "exit code 2", "message": "" },
    ]);
    assert_eq!(
        ["run failed r", "run progress r"].map(|line| fixture.node.json(line)["causes"].clone()),
        [causes.clone(), causes]
    );
    let out = fixture.node.ctl("run failed r").out;
    assert!(out.starts_with("ITEM   WORKER") && out.contains(&format!("\n{long}\n       me ")), "{out}");
    assert!(out.contains("\n3       exit code 1  cannot read {}\n"), "{out}");
    assert!(fixture.node.ctl("run progress r").out.contains("\nOnly failed items are left."));
}

#[test]
fn a_hint_names_the_program_as_it_was_invoked_and_can_be_pasted() {
    let fixture = Fixture::with_job("--ids 0..1");
    expect_exit(5, fixture.worker("--tries 1", "echo 'try `gossipctl run list`' >&2; exit 1").output());
    expect_exit(0, fixture.shell(r#"ln -s "$(command -v gossipctl)" 'my ctl'"#).output());

    let (_, err) = expect_exit(5, fixture.shell("'./my ctl' wait r").output());
    let hint = err.split('`').nth(1).unwrap();
    assert_eq!(hint, "'./my ctl' run failed r");

    let (out, _) = expect_exit(0, fixture.shell(hint).output());
    assert!(out.contains("try `gossipctl run list`"), "the user's text is unchanged: {out}");

    for flag in ["--tenant default", "--tenant=default"] {
        let (_, err) = expect_exit(5, fixture.shell(&format!("gossipctl wait r {flag}")).output());
        let hint = err.split('`').nth(1).unwrap();
        expect_exit(0, fixture.shell(&format!("export GOSSIP_TENANT=other; {hint}")).output());
    }
}
