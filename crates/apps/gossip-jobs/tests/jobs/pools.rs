//! Pools: their items, and `gossipctl work` on them.

use std::process::Child;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::fixture::{Fixture, STUBBORN, expect_exit, runs, signal, until};

fn pool(items: &str) -> Fixture {
    let fixture = Fixture::empty();
    fixture.write("list", items);
    expect_exit(0, fixture.command("run create r --pool --lines list").output());
    fixture
}

fn shares(fixture: &Fixture) -> Value {
    let progress = fixture.node.json("run progress r");
    progress["members"].as_array().unwrap().iter().map(|member| member["held"].clone()).collect()
}

fn stop(worker: Child) -> (String, String) {
    signal(&worker, Signal::SIGTERM);
    expect_exit(143, worker.wait_with_output())
}

#[test]
fn duplicate_and_unknown_items_change_nothing() {
    let fixture = pool("\u{feff}ant\r\nbee\r\n");
    fixture.write("many", (0..10_001).map(|item| format!("{item}\n")).collect::<String>());
    fixture.node.json("run create job --ids 0..3");
    for (line, code, part) in [
        ("run add r cat bee", 1, "bee"),
        ("run add r cat cat", 254, "\"cat\" occurs twice"),
        ("run add r --lines many", 254, "10,000"),
        ("run remove r ant dog", 1, "dog"),
        ("run add job cat", 1, "WRONG_RUN_KIND"),
        ("run create r --pool", 1, "RUN_EXISTS"),
        ("run create s --pool --ids 0..3", 254, "--pool"),
        ("run skip r", 1, "is a pool"),
        ("work r --batch 2 -- true", 254, "is a pool"),
        ("work r -- ./missing", 254, "cannot start ./missing"),
    ] {
        let (_, err) = expect_exit(code, fixture.command(line).output());
        assert!(err.contains(part), "{line}: {err}");
    }
    assert_eq!(fixture.node.json("run progress r")["items"], json!({ "total": 2, "unowned": 2, "failing": 0 }));
    assert_eq!(fixture.node.json("run remove r ant bee")["removed"], json!(2));
    let (_, err) = expect_exit(1, fixture.command("wait r").output());
    assert!(err.contains("never finish"), "an empty pool is not done: {err}");
}

#[test]
fn a_move_hands_over_the_last_cursor() {
    let fixture = pool("a\nb\nc\nd\n");
    // The cursors descend, and the last one is written only after SIGTERM.
    let script = r#"mkdir $1.held || echo $1 >> overlaps
        trap 'sleep 0.2; echo "checkpoint from $GOSSIP_WORKER" >&3; rmdir $1.held; exit' TERM
        echo "checkpoint running" >&3; echo "$GOSSIP_WORKER:$GOSSIP_CURSOR_TEXT" >> starts
        sleep 600 & wait"#;
    let starts = |line: &str| fixture.file("starts").lines().filter(|start| *start == line).count();
    let first = fixture.worker("--worker one --lease 10m", script).spawn().unwrap();
    until("one runs all", || starts("one:") == 4);
    let second = fixture.worker("--worker two --lease 10m", script).spawn().unwrap();
    until("two runs half", || starts("two:from one") == 2);
    assert_eq!(shares(&fixture), json!([2, 2]));
    stop(first);
    until("two runs all", || starts("two:from one") == 4);
    stop(second);
    assert_eq!((fixture.file("starts").lines().count(), fixture.file("overlaps")), (8, String::new()));
}

#[test]
fn a_capped_worker_leaves_items_unowned_and_a_removal_stops_its_command() {
    let fixture = pool("a\n");
    let worker = fixture.worker("-j 1 --grace 200ms", STUBBORN).spawn().unwrap();
    let pids = fixture.pids(3);
    fixture.node.json("run add r b");
    let failed = &fixture.node.json("run failed r")["failed"];
    assert_eq!((&failed[0]["item"], &failed[0]["state"], &failed[1]), (&json!("b"), &json!("unowned"), &Value::Null));
    assert!(fixture.node.ctl("run progress r").out.starts_with("r: 2 items, 1 worker, 1 unowned"));
    fixture.node.json("run remove r a");
    let all = fixture.pids(6);
    assert!(!pids.iter().any(|pid| runs(*pid)));
    fixture.node.json("run cancel r --reason retired");
    let (_, err) = expect_exit(5, worker.wait_with_output());
    assert!(err.contains("r was cancelled: retired") && !all.iter().any(|pid| runs(*pid)), "{err}");
}

#[test]
#[ignore = "slow"]
fn a_failing_item_is_restarted_and_reported_until_it_recovers() {
    let fixture = pool("exits\nstays\n");
    let script = r#"echo "checkpoint x$GOSSIP_CURSOR_TEXT" >&3; echo "$GOSSIP_CURSOR_TEXT" >> $1
        [ -e fixed ] || { echo no route >&2; exit 3; }; [ $1 = exits ] || sleep 600"#;
    let worker = fixture.worker("", script).spawn().unwrap();
    let failing = || fixture.node.json("run progress r")["items"]["failing"].clone();
    until("both are reported", || failing() == json!(2));
    fixture.write("fixed", "");
    let reason = &fixture.node.json("run failed r")["failed"][0]["reason"];
    assert!(reason.as_str().unwrap().ends_with("failures in a row; exit code 3: no route"), "{reason}");
    until("both have recovered", || failing() == json!(0));
    until("a success is restarted too", || fixture.file("exits").starts_with("\nx\nxx\nxxx\nxxxx\n"));
    stop(worker);
}

#[test]
fn an_item_stays_text_in_a_script() {
    let item = "a'; touch pwned; echo '$(touch pwned)";
    let fixture = pool(item);
    let worker = fixture.worker("", "echo {} > seen; sleep 600").spawn().unwrap();
    until("it runs", || fixture.file("seen").ends_with('\n'));
    stop(worker);
    assert_eq!(fixture.file("seen"), format!("{item}\n"));
    assert!(!fixture.folder.path().join("pwned").exists());
}

#[test]
fn watch_and_a_dry_run_speak_of_items() {
    let fixture = pool("a\nb c\n");
    let (out, _) = expect_exit(0, fixture.command("work r --dry-run -- follow").output());
    let mut lines: Vec<_> = out.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["follow 'b c'", "follow a"]);
    fixture.node.json("run cancel r");
    assert_eq!(expect_exit(5, fixture.command("watch r").output()).0, "r cancelled: a pool of 2 items\n");
}

#[test]
fn a_paused_pool_restarts_nothing() {
    let fixture = pool("a\nb\n");
    let worker = fixture.worker("", "echo $$ >> pids; until [ -e go ]; do sleep 0.05; done").spawn().unwrap();
    fixture.pids(2);
    fixture.node.json("run limit r 0");
    fixture.write("go", "");
    until("both are released", || shares(&fixture) == json!([0]));
    assert_eq!(fixture.file("pids").lines().count(), 2);
    fixture.node.json("run limit r 2");
    until("both run again", || fixture.file("pids").lines().count() >= 4);
    stop(worker);
}

#[test]
#[ignore = "slow"]
fn a_broken_worker_gives_its_items_to_a_healthy_one() {
    let fixture = pool("a\nb\nc\nd\n");
    let script = "[ $GOSSIP_WORKER = healthy ] || exit 1; echo $$ >> pids; exec sleep 600";
    let broken = fixture.worker("--worker broken", script).spawn().unwrap();
    until("it owns all", || shares(&fixture) == json!([4]));
    let healthy = fixture.worker("--worker healthy", script).spawn().unwrap();
    fixture.pids(4);
    assert_eq!(shares(&fixture), json!([0, 4]));
    stop(healthy);
    until("it retries them when it is alone", || shares(&fixture) == json!([4]));
    stop(broken);
}

#[test]
#[ignore = "slow"]
fn after_an_outage_the_work_resumes_from_its_last_cursor() {
    let mut fixture = pool("a\n");
    let script = r#"trap 'echo "checkpoint late" >&3; sleep 0.1; echo "checkpoint last" >&3; exit' TERM
        echo "from $GOSSIP_CURSOR_TEXT" >> starts; echo $$ >> pids; while :; do sleep 0.1; done"#;
    let worker = fixture.worker("--worker w --lease 8s --timeout 1s", script).spawn().unwrap();
    let command = fixture.pids(1)[0];
    // This lease outlasts the test, so the worker must release it.
    fixture.node.json("renew r a --worker w --fence 1 --lease 1h");
    fixture.node.process.kill();
    until("the command is stopped", || !runs(command));
    // The outage also outlasts the worker's --timeout.
    assert_eq!(fixture.node.ctl("run list --timeout 4s").code, 3);
    fixture.node.process.start();
    fixture.pids(2);
    assert_eq!(fixture.file("starts"), "from \nfrom last\n");
    stop(worker);
}

#[test]
#[ignore = "slow"]
fn a_second_worker_with_one_name_gets_a_warning_but_a_restarted_one_does_not() {
    let fixture = pool("a\n");
    let start = |log: &str| {
        let log = std::fs::File::create(fixture.folder.path().join(log)).unwrap();
        fixture.worker("--worker w --lease 8s", "echo $$ >> pids; exec sleep 600").stderr(log).spawn().unwrap()
    };
    let mut crashed = start("crashed");
    fixture.pids(1);
    crashed.kill().unwrap();
    crashed.wait().unwrap();
    let restarted = start("restarted");
    fixture.pids(2);
    assert!(!fixture.file("restarted").contains("same name"));
    let second = start("second");
    until("it warns", || fixture.file("second").contains("another worker has the same name, w"));
    stop(second);
    stop(restarted);
}

#[test]
fn a_low_soft_limit_on_files_binds_only_the_commands() {
    let fixture = pool(&(0..20).map(|item| format!("{item}\n")).collect::<Vec<_>>().concat());
    let line = "ulimit -Sn 32; exec gossipctl work r -- sh -c 'ulimit -Sn >> limits; exec sleep 600' sh";
    let worker = fixture.shell(line).spawn().unwrap();
    until("all items run", || fixture.file("limits") == "32\n".repeat(20));
    stop(worker);
}

#[test]
fn an_item_whose_holder_is_not_a_member_is_failing() {
    let fixture = pool("a\n");
    fixture.node.json("claim r --worker hung --lease 10m");

    assert_eq!(fixture.node.json("run progress r")["items"], json!({ "total": 1, "unowned": 0, "failing": 1 }));
    assert!(fixture.node.ctl("run failed r").out.contains("no longer a member"));
}
