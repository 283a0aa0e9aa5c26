//! How a job's commands run: their children, live output, slots, the rate limit, exit codes and draining.

mod children;
mod persistent;
mod results;

use std::process::{Command, Stdio};

use nix::sys::signal::Signal;
use serde_json::json;

use super::fixture::{Fixture, expect_exit, signal, sorted_numbers, until};

/// Waits until the test creates the file `go`.
const WAIT: &str = "until [ -e go ]; do sleep 0.05; done";

/// Sends a command's stderr to the file `log`.
fn logged(fixture: &Fixture, mut command: Command) -> Command {
    command.stderr(std::fs::File::create(fixture.folder.path().join("log")).unwrap());
    command
}

/// Runs a script at a terminal, whose output goes to the file `screen`.
fn at_terminal(fixture: &Fixture, script: &str) -> std::process::Child {
    fixture.write("start.sh", script);
    let mut terminal = fixture.shell("TERM=xterm SHELL=/bin/sh exec script -qefc 'exec sh start.sh' screen");
    terminal.stdin(Stdio::piped()).spawn().unwrap()
}

#[test]
fn a_worker_says_when_it_ran_nothing() {
    let fixture = Fixture::with_job("--ids 0..2");
    assert!(!expect_exit(0, fixture.command("work r -- true").output()).1.contains("ran 0 items"));
    assert!(expect_exit(0, fixture.command("work r -- true").output()).1.contains("ran 0 items"));
}

#[test]
fn live_output_appears_in_whole_lines_while_the_command_runs() {
    let fixture = Fixture::with_job("--ids 0..1");
    let mut worker =
        logged(&fixture, fixture.worker("--live", &format!("printf 'one\\ntw'; echo note >&2; {WAIT}; printf o")));
    let worker = worker.stdout(std::fs::File::create(fixture.folder.path().join("out")).unwrap()).spawn().unwrap();
    until("both lines appear", || fixture.file("out") == "one\n" && fixture.file("log") == "note\n");
    fixture.write("go", "");
    expect_exit(0, worker.wait_with_output());
    assert_eq!((&fixture.file("out")[..], fixture.file("log").matches("note").count()), ("one\ntwo", 1));

    let fixture = Fixture::with_job("--ids 0..1");
    let full = std::fs::File::create("/dev/full").unwrap();
    expect_exit(255, fixture.command("work r --live -- echo").stdout(full).output());
    assert_eq!(fixture.node.json("run progress r")["items"]["done"], json!(0));
}

#[test]
fn parallel_commands_have_different_slots() {
    let fixture = Fixture::with_job("--ids 0..3");
    let script = "echo $GOSSIP_SLOT; touch $1; until ls 0 1 2 >/dev/null 2>&1; do sleep 0.05; done";
    assert_eq!(sorted_numbers(&expect_exit(0, fixture.worker("-j 3", script).output()).0), [1, 2, 3]);
}

#[test]
fn the_rate_limit_holds_for_all_workers_together() {
    let fixture = Fixture::with_job("--ids 0..20");
    let started = std::time::Instant::now();
    let workers = [(); 3].map(|()| fixture.command("work r -j 2 --rate 10/s -- echo").spawn().unwrap());
    let out = workers.map(|worker| expect_exit(0, worker.wait_with_output()).0).concat();
    assert!(started.elapsed().as_millis() >= 1_950, "{:?}", started.elapsed());
    assert_eq!(sorted_numbers(&out), Vec::from_iter(0..20));
    for rate in ["10", "0/s", "1/0s", "1/", "1/5", "1.5/s", "1/2d"] {
        expect_exit(254, fixture.command(&format!("work r --rate {rate} -- true")).output());
    }
}

#[test]
fn a_listed_exit_code_is_not_retried() {
    let fixture = Fixture::with_job("--ids 0..4");
    let script = "echo $1 >> tries; case $1 in 0) exit 64;; 2) mkdir once && exit 1;; esac; true";
    expect_exit(5, fixture.worker("--no-retry 2,64", script).output());
    assert_eq!(sorted_numbers(&fixture.file("tries")), [0, 1, 2, 2, 3]);
    let failed = &fixture.node.json("run failed r")["failed"];
    assert_eq!((failed.as_array().unwrap().len(), &failed[0]["exit_code"]), (1, &json!(64)));
}

#[test]
fn a_drained_worker_finishes_its_item_and_starts_no_more() {
    let fixture = Fixture::with_job("--ids 0..5");
    let worker =
        logged(&fixture, fixture.worker("--label l", &format!("echo $$ >> pids; {WAIT}; echo $1"))).spawn().unwrap();
    fixture.pids(1);
    signal(&worker, Signal::SIGUSR1);
    until("it drains", || fixture.file("log").contains("starting no more"));
    fixture.write("go", "");
    assert_eq!(expect_exit(5, worker.wait_with_output()).0, "0\n");
    assert!(fixture.file("log").contains("was drained"));
    assert_eq!(sorted_numbers(&expect_exit(0, fixture.command("work r --label l -- echo").output()).0), [1, 2, 3, 4]);
}

#[test]
fn a_terminal_shows_the_progress() {
    let fixture = Fixture::with_job("--ids 0..3");
    let script = format!("exec gossipctl work r -- sh -c '[ $1 != 2 ] || {WAIT}; echo item $1' sh");
    let mut terminal = at_terminal(&fixture, &script);
    until("the line appears", || fixture.file("screen").contains("r: 2 of 3"));
    fixture.write("go", "");
    let _keyboard = terminal.stdin.take();
    expect_exit(0, terminal.wait_with_output());
    assert!(fixture.file("screen").contains("\r\x1b[Kitem 2"), "{:?}", fixture.file("screen"));
}
