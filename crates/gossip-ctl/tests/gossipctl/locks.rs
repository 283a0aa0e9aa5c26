//! `gossipctl lock` and `gossipctl locks`.

use std::fs::File;
use std::io::Write;
use std::process::{Command, Stdio};

use nix::sys::signal::Signal;
use serde_json::json;

use super::fixture::{Fixture, STUBBORN, expect_exit, runs, signal, until};

/// `gossipctl lock l FLAGS -- sh -c SCRIPT`.
fn lock(fixture: &Fixture, flags: &str, script: &str) -> Command {
    let mut command = fixture.command(&format!("lock l {flags} -- sh -c"));
    command.arg(script);
    command
}

#[test]
fn input_output_and_exit_code_pass_through() {
    let fixture = Fixture::empty();
    fixture.write("input", "one\ntwo\n");
    let input = File::open(fixture.folder.path().join("input")).unwrap();
    let ended = lock(&fixture, "", "cat; printf $GOSSIP_LOCK >&2; exit 42").stdin(input).output();
    assert_eq!(expect_exit(42, ended), ("one\ntwo\n".into(), "l".into()));
    expect_exit(137, lock(&fixture, "--no-wait", "kill -9 $$").output());
    let (_, err) = expect_exit(127, fixture.command("lock l --no-wait -- ./missing").output());
    assert!(err.contains("cannot start ./missing"), "{err}");
    expect_exit(126, fixture.command("lock l --no-wait -- ./input").output());
    expect_exit(0, fixture.shell("gossipctl lock l --no-wait -- sh -c 'echo own >&3' 3> three").output());
    assert_eq!(fixture.file("three"), "own\n");
    assert_eq!(fixture.node.json("locks")["locks"], json!([]));
}

#[test]
fn holders_take_turns_with_rising_fences() {
    let fixture = Fixture::empty();
    // The background process must be gone before the next holder starts.
    let script = "mkdir held && echo $GOSSIP_FENCE >> fences && { (sleep 0.1; rmdir held) & }";
    let holders: Vec<_> = (0..5).map(|_| lock(&fixture, "", script).spawn().unwrap()).collect();
    for holder in holders {
        expect_exit(0, holder.wait_with_output());
    }
    let fences: Vec<u64> = fixture.file("fences").lines().map(|line| line.parse().unwrap()).collect();
    assert!(fences.len() == 5 && fences.is_sorted_by(|a, b| a < b), "{fences:?}");
}

#[test]
fn a_held_lock_is_listed_and_differs_from_an_outage() {
    let fixture = Fixture::empty();
    assert_eq!(fixture.node.json("locks")["locks"], json!([]));
    let mut holder = lock(&fixture, "--worker me", &format!("echo $GOSSIP_FENCE > fence; {STUBBORN}")).spawn().unwrap();
    let pids = fixture.pids(3);
    let listed = &fixture.node.json("locks")["locks"][0];
    assert_eq!(listed["fence"].to_string(), fixture.file("fence").trim());
    assert_eq!((&listed["name"], &listed["worker"]), (&json!("l"), &json!("me")));
    for flags in ["--no-wait", "--wait 200ms", "--no-wait --worker me"] {
        let (out, err) = expect_exit(252, lock(&fixture, flags, "echo ran").output());
        assert!(out.is_empty() && err.contains("the lock l is held"), "{err}");
    }
    let closed = format!("--endpoints {} --timeout 300ms", gossip_programs::free_address());
    assert_eq!(expect_exit(251, lock(&fixture, &closed, "echo ran").output()).0, "");

    let waiter = lock(&fixture, "", "echo ran").spawn().unwrap();
    until("it waits", || fixture.node.json("status")["nodes"][0]["waiters"] == json!(1));
    signal(&waiter, Signal::SIGTERM);
    assert_eq!(expect_exit(143, waiter.wait_with_output()).0, "");

    holder.kill().unwrap();
    holder.wait().unwrap();
    until("all have ended", || !pids.iter().any(|pid| runs(*pid)));
}

#[test]
fn a_paused_holder_loses_its_command_before_the_next_one_starts() {
    let fixture = Fixture::empty();
    let holder = lock(&fixture, "--lease 3s", STUBBORN).spawn().unwrap();
    fixture.pids(3);
    signal(&holder, Signal::SIGSTOP);
    let next = lock(&fixture, "", "for pid in $(cat pids); do [ ! -e /proc/$pid ] || exit 1; done").output();
    signal(&holder, Signal::SIGCONT);
    expect_exit(0, next);
    let (_, err) = expect_exit(253, holder.wait_with_output());
    assert!(err.contains("lost the lock l"), "{err}");
}

#[test]
fn a_lock_that_was_released_by_someone_else_is_not_a_success() {
    let fixture = Fixture::empty();
    let script = r#"gossipctl release @locks $(gossipctl shard list @locks | awk 'NR == 2 { print $1 }') \
        --worker me --fence $GOSSIP_FENCE"#;
    expect_exit(253, lock(&fixture, "--worker me", script).output());
}

#[test]
fn the_command_decides_what_a_signal_means() {
    let fixture = Fixture::empty();
    let script = "trap 'echo INT >> got' INT; trap 'echo USR1 >> got' USR1; trap 'exit 7' TERM
        echo $$ > pids; while :; do sleep 0.05; done";
    let holder = lock(&fixture, "", script).spawn().unwrap();
    fixture.pids(1);
    for (sent, got) in [(Signal::SIGINT, "INT\n"), (Signal::SIGUSR1, "INT\nUSR1\n")] {
        signal(&holder, sent);
        until("the signal arrives", || fixture.file("got") == got);
    }
    signal(&holder, Signal::SIGTERM);
    expect_exit(7, holder.wait_with_output());
    expect_exit(0, lock(&fixture, "--no-wait", "true").output());
}

#[test]
fn the_command_can_read_the_terminal_and_gets_ctrl_c_once() {
    let fixture = Fixture::empty();
    fixture.write(
        "ask.sh",
        "trap 'echo INT >> got' INT; trap 'exit 7' TERM; read answer; read secret < /dev/tty
        echo $answer $secret > got; while :; do sleep 0.05; done",
    );
    fixture.write("start.sh", "echo $$ > pids; exec gossipctl lock l -- sh ask.sh");
    let mut terminal = fixture.shell("SHELL=/bin/sh exec script -qec 'exec sh start.sh' /dev/null");
    let mut terminal = terminal.stdin(Stdio::piped()).spawn().unwrap();
    let mut keyboard = terminal.stdin.take().unwrap();
    keyboard.write_all(b"yes\nword\n").unwrap();
    until("it has read both", || fixture.file("got") == "yes word\n");
    keyboard.write_all(b"\x03").unwrap();
    until("Ctrl-C arrives", || fixture.file("got").contains("INT"));
    nix::sys::signal::kill(fixture.pids(1)[0], Signal::SIGTERM).unwrap();
    expect_exit(7, terminal.wait_with_output());
    assert_eq!(fixture.file("got"), "yes word\nINT\n");
}
