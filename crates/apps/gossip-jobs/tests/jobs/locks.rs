//! `gossipctl lock` and `gossipctl locks`.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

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
fn a_lock_is_held_since_its_grant_and_not_its_renewal() {
    let fixture = Fixture::empty();
    expect_exit(0, lock(&fixture, "--worker me --hold-at-least 1h", "true").output());
    let listed = || fixture.node.json("locks")["locks"][0].take();
    let held_ms = || listed()["held_ms"].as_u64().unwrap();
    until("the lock is a second old", || held_ms() >= 1_000);
    fixture.node.json(&format!("renew @locks l --worker me --fence {}", listed()["fence"]));
    assert!(held_ms() >= 1_000);
}

#[test]
fn a_held_lock_is_listed_and_differs_from_an_outage() {
    let fixture = Fixture::empty();
    assert_eq!(fixture.node.json("locks")["locks"], json!([]));
    let mut holder = lock(&fixture, "--worker me --grace 200ms", &format!("echo $GOSSIP_FENCE > fence; {STUBBORN}"))
        .spawn()
        .unwrap();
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

#[test]
fn a_reload_reaches_only_the_command_and_spares_a_standby() {
    let fixture = Fixture::empty();
    let start = |script| gossip_programs::outside_nohup(lock(&fixture, "", script)).spawn().unwrap();
    let holder = start("trap 'echo HUP > got' HUP; sleep 600 & echo $! > pids; while :; do sleep 0.05; done");
    let child = fixture.pids(1)[0];
    let standby = start("exit 7");
    until("it waits", || fixture.node.json("status")["nodes"][0]["waiters"] == json!(1));
    signal(&standby, Signal::SIGHUP);
    signal(&holder, Signal::SIGHUP);
    until("the signal arrives", || fixture.file("got") == "HUP\n");
    assert!(runs(child));
    signal(&holder, Signal::SIGTERM);
    expect_exit(143, holder.wait_with_output());
    expect_exit(7, standby.wait_with_output());
}

#[test]
fn a_late_release_does_not_change_the_exit_code() {
    let fixture = Fixture::empty();
    let holder =
        lock(&fixture, "--lease 4s", "echo $$ > pids; until [ -e go ]; do sleep 0.05; done; exit 7").spawn().unwrap();
    fixture.pids(1);
    signal(&holder, Signal::SIGSTOP);
    fixture.write("go", "");
    let next = lock(&fixture, "", "true").output();
    signal(&holder, Signal::SIGCONT);
    expect_exit(0, next);
    expect_exit(7, holder.wait_with_output());
}

#[test]
fn a_minimum_hold_outlasts_the_command_and_only_losers_are_quiet() {
    let fixture = Fixture::empty();
    let flags = "--no-wait --hold-at-least 1h --quiet";
    expect_exit(3, lock(&fixture, flags, "exit 3").output());
    let left = fixture.node.json("locks")["locks"][0]["left_ms"].as_u64().unwrap();
    assert!((3_000_000..=3_600_000).contains(&left), "{left}");
    assert_eq!(expect_exit(252, lock(&fixture, flags, "echo ran").output()), (String::new(), String::new()));

    let closed = format!("{flags} --endpoints {} --timeout 300ms", gossip_programs::free_address());
    assert!(expect_exit(251, lock(&fixture, &closed, "true").output()).1.contains("was not obtained"));
    assert!(expect_exit(254, lock(&fixture, "--hold-at-least 2d", "true").output()).1.contains("the longest is 1d"));
}

#[test]
#[ignore = "slow"]
fn a_lock_is_free_after_its_minimum_hold_although_its_lease_is_longer() {
    let fixture = Fixture::empty();
    for (seconds, script) in [(1, "true"), (6, "true"), (6, "sleep 3"), (1, "sleep 7")] {
        let started = Instant::now();
        expect_exit(0, lock(&fixture, &format!("--lease 1h --hold-at-least {seconds}s"), script).output());
        expect_exit(0, lock(&fixture, "--wait 1m", "true").output());
        assert!(started.elapsed() >= Duration::from_secs(seconds), "{seconds} s with {script}");
    }
}

#[test]
#[ignore = "slow"]
fn an_unanswered_renewal_does_not_extend_a_minimum_hold() {
    let fixture = Fixture::empty();
    // The first renewal is due after a third of the hold.
    let holder = lock(&fixture, "--lease 1h --hold-at-least 15s", "echo $PPID > pids; sleep 5.3").spawn().unwrap();
    let supervisor = fixture.pids(1)[0];
    fixture.node.process.pause();
    until("the command has ended", || !runs(supervisor));
    fixture.node.process.signal(Signal::SIGCONT);
    expect_exit(0, holder.wait_with_output());
    assert_eq!(fixture.node.json("locks")["locks"], json!([]));
}

#[test]
fn a_program_holds_a_lock_until_it_closes_stdin() {
    let fixture = Fixture::empty();
    let hold = || {
        let mut holder = fixture.command("lock l --until-eof").stdin(Stdio::piped()).spawn().unwrap();
        let fence = BufReader::new(holder.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        assert_eq!(fixture.node.json("locks")["locks"][0]["storage_fence"].to_string(), fence);
        holder
    };
    expect_exit(0, hold().wait_with_output());
    assert_eq!(fixture.node.json("locks")["locks"], json!([]));

    // The program has not said that it is done, so the lock is not released.
    let mut holder = hold();
    let _stdin = holder.stdin.take();
    signal(&holder, Signal::SIGTERM);
    expect_exit(143, holder.wait_with_output());
    expect_exit(252, fixture.command("lock l --until-eof --no-wait").output());
    for line in ["lock l", "lock l --until-eof -- true", "lock l --print-deadlines"] {
        expect_exit(254, fixture.command(line).output());
    }
}
