//! The processes that a command leaves behind, in a job and on a shard.

use nix::sys::signal::{Signal, kill};
use serde_json::json;

use super::{WAIT, at_terminal, logged};
use crate::fixture::{Fixture, expect_exit, runs, signal, until};

fn both_kinds() -> [Fixture; 2] {
    [Fixture::with_job("--ids 0..1"), Fixture::with_shards("a:..")]
}

#[test]
fn children_are_awaited() {
    // A child in a session of its own is no daemon while it can add to the output.
    for (fixture, start) in both_kinds().into_iter().zip(["setsid", ""]) {
        let script = format!("{start} sh -c '{WAIT}; echo late' &");
        let worker = logged(&fixture, fixture.worker("", &script)).spawn().unwrap();
        until("it says so", || fixture.file("log").contains("waiting for its child sh"));
        assert_eq!(fixture.node.json("run get r")["status"], json!("active"));
        fixture.write("go", "");
        assert_eq!(expect_exit(0, worker.wait_with_output()).0, "late\n");
    }
}

#[test]
fn work_whose_child_was_killed_is_not_done() {
    for fixture in both_kinds() {
        let worker = logged(&fixture, fixture.worker("", "sleep 600 & echo $! > pids")).spawn().unwrap();
        until("it waits", || fixture.file("log").contains("waiting for its child"));
        signal(&worker, Signal::SIGTERM);
        expect_exit(143, worker.wait_with_output());
        assert!(!runs(fixture.pids(1)[0]));

        let tries = if fixture.node.json("run progress r")["items"].is_null() { "" } else { "--tries 1" };
        let worker = fixture.worker(&format!("--stall 500ms {tries}"), "sleep 600 &").spawn().unwrap();
        expect_exit(5, fixture.command("wait r").output());
        assert!(fixture.node.ctl("run failed r").out.contains("stalled"));
        fixture.node.json("run cancel r");
        expect_exit(5, worker.wait_with_output());
    }
}

#[test]
fn a_daemon_is_neither_awaited_nor_killed() {
    for fixture in [Fixture::with_job("--ids 0..2"), Fixture::with_shards("a:..m b:m..")] {
        // The next command fails once, which kills all of its processes.
        let script = "if mkdir first; then setsid sh -c 'echo $$ > pids; exec sleep 600' >/dev/null &
            elif mkdir second; then sleep 600 & exit 75; fi";
        let (_, err) = expect_exit(0, fixture.worker("", script).output());
        let daemon = fixture.pids(1)[0];
        assert!(runs(daemon) && err.contains("has detached"), "{err}");
        kill(daemon, Signal::SIGKILL).unwrap();
    }
}

#[test]
fn a_command_that_is_stopped_at_a_prompt_is_reported() {
    // `timeout` itself is not stopped, but its child is.
    for (fixture, wrapper) in both_kinds().into_iter().zip(["timeout 600", ""]) {
        let script = format!("echo $$ > pids; exec gossipctl work r -- {wrapper} sh -c 'read secret < /dev/tty' sh");
        let mut terminal = at_terminal(&fixture, &script);
        until("it is reported", || fixture.file("screen").contains("is stopped, probably at a prompt"));
        kill(fixture.pids(1)[0], Signal::SIGTERM).unwrap();
        let _keyboard = terminal.stdin.take();
        expect_exit(143, terminal.wait_with_output());
    }
}
