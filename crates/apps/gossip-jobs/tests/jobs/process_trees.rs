//! The table in `docs/use/job-commands.md`: every mode against every kind of command.

mod case;

use std::io::Write;

use nix::sys::signal::{Signal, kill};

use super::fixture::{expect_exit, runs, signal, until};
use case::{Case, MODES, Mode, SCRIPT, for_each};

/// The ways in which a script starts the file `program`.
const KINDS: [(&str, &str); 6] = [
    ("exec", "exec sh program"),
    ("wrapper", "sh program; exit"),
    ("pipeline", "sh program | cat"),
    ("background", "sh program & wait"),
    ("own-session", "setsid sh program & wait"),
    ("patient-wrapper", "trap : TERM; setsid -w sh program; exit"),
];

/// After SIGTERM, it needs two seconds and then the file `go`. A killed `gossipctl` may have closed its stderr.
const TIDY: &str = "exec 2> /dev/null
    trap 'sleep 2; echo cleaning >> state; until [ -e go ]; do sleep 0.1; done; echo clean >> state; exit' TERM
    echo $$ >> pid; while :; do sleep 0.1; done";

/// It continues after SIGTERM.
const STUBBORN: &str = "exec 2> /dev/null; trap 'echo TERM >> state' TERM; echo $$ >> pid; while :; do sleep 0.1; done";

fn stop_gracefully(case: &Case<'_>) {
    case.write("program", TIDY);
    let mut gossipctl = case.start("--grace 1m");
    let program = case.pid("pid");
    // It can handle SIGTERM only after SIGCONT.
    kill(program, Signal::SIGSTOP).unwrap();
    signal(&gossipctl.0, Signal::SIGTERM);
    case.wait_for("state", "cleaning");
    assert!(case.is_leased());
    case.write("go", "");
    let code = gossipctl.exit_code();
    assert!(case.mode == Mode::Lock || code == Some(143), "{code:?}");
    assert_eq!(case.file("state"), "cleaning\nclean\n");
    assert!(!runs(program) && !case.is_leased());
}

#[test]
fn a_wrapper_does_not_shorten_the_grace() {
    for_each(&MODES, &KINDS[1..2], stop_gracefully);
}

#[test]
#[ignore = "slow"]
fn the_whole_tree_gets_its_grace_under_the_lease() {
    for_each(&MODES, &KINDS, stop_gracefully);
}

#[test]
#[ignore = "slow"]
fn the_whole_tree_is_killed_after_its_grace() {
    for_each(&MODES, &KINDS, |case| {
        case.write("program", STUBBORN);
        let mut gossipctl = case.start("--grace 2s");
        let program = case.pid("pid");
        signal(&gossipctl.0, Signal::SIGTERM);
        assert_ne!(gossipctl.exit_code(), Some(0));
        assert_eq!(case.file("state"), "TERM\n");
        assert!(!runs(program) && !case.is_leased());
        assert!(case.file("log").contains("did not exit in time"), "{}", case.file("log"));
    });
}

#[test]
#[ignore = "slow"]
fn the_whole_tree_ends_before_the_lease_of_a_paused_or_killed_gossipctl() {
    for fault in [Signal::SIGSTOP, Signal::SIGKILL] {
        for_each(&MODES, &KINDS, |case| {
            case.write("program", STUBBORN);
            let gossipctl = case.start("--lease 8s --grace 1m");
            let program = case.pid("pid");
            signal(&gossipctl.0, fault);
            case.take_over();
            assert!(!runs(program));
            assert_eq!(case.file("state"), "TERM\n");
        });
    }
}

#[test]
fn a_kill_by_the_name_of_the_script_spares_the_supervisor() {
    for_each(&MODES, &[("wrapper", "echo $PPID > supervisor; echo $$ > script; sh program; exit")], |case| {
        case.write("program", STUBBORN);
        let gossipctl = case.start("--grace 200ms");
        let program = case.pid("pid");
        let command_line = std::fs::read_to_string(format!("/proc/{}/cmdline", case.pid("supervisor"))).unwrap();
        assert!(!command_line.contains(SCRIPT), "{command_line}");
        signal(&gossipctl.0, Signal::SIGSTOP);
        kill(case.pid("script"), Signal::SIGKILL).unwrap();
        drop(gossipctl);
        until("the child has ended", || !runs(program));
    });
}

#[test]
fn the_tree_of_a_killed_supervisor_is_stopped() {
    for_each(&MODES, &[("own-session", "echo $PPID >> supervisor; setsid sh program & wait")], |case| {
        case.write("program", STUBBORN);
        let _gossipctl = case.start("--grace 200ms");
        let program = case.pid("pid");
        kill(case.pid("supervisor"), Signal::SIGKILL).unwrap();
        until("the child has ended", || !runs(program));
    });
}

#[test]
fn ctrl_c_stops_the_calling_script() {
    let scripts = [
        ("plain", "echo $$ > pid; exec sleep 600"),
        ("own-session", "trap : INT; setsid -w sh -c 'echo $$ > pid; exec sleep 600'; exit"),
        ("handled", "trap 'exit 1' INT; sleep 600 & echo $! > pid; wait"),
    ];
    for_each(&MODES, &scripts, |case| {
        case.write("caller.sh", &format!("{}; echo continued > state", case.command_line("--grace 10m")));
        let mut terminal =
            case.spawn("env --default-signal=INT SHELL=/bin/sh script -qec 'exec bash caller.sh' /dev/null");
        let program = case.pid("pid");
        terminal.0.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
        assert_eq!(terminal.exit_code(), Some(130));
        assert_eq!(case.file("state"), "");
        assert!(!runs(program) && !case.is_leased());
    });
}

#[test]
fn a_child_is_awaited_under_the_lease() {
    let script = "echo whole > >(until [ -e go ]; do sleep 0.1; done; cat >> state)";
    for_each(&[Mode::Job, Mode::Shard, Mode::Pool, Mode::Lock], &[("late-reader", script)], |case| {
        let mut gossipctl = case.start("");
        case.wait_for("log", "waiting for its child");
        assert!(case.is_leased());
        case.write("go", "");
        case.wait_for("state", "whole");
        assert!(case.mode == Mode::Pool || gossipctl.exit_code() == Some(0));
    });
}

#[test]
fn a_flag_makes_a_lock_wait_for_a_daemon() {
    for_each(&[Mode::Lock], &[("daemon", "setsid sh -c 'sleep 2; echo whole > state' > /dev/null &")], |case| {
        assert_eq!(case.start("--wait-for-children").exit_code(), Some(0));
        assert_eq!(case.file("state"), "whole\n");
    });
}

#[test]
fn a_flag_stops_a_child_that_still_works() {
    let script = "while sleep 0.1; do date > alive; done & echo $! >> pid";
    for_each(&[Mode::Pool, Mode::Lock], &[("heartbeat", script)], |case| {
        let mut gossipctl = case.start("--children stop");
        let child = case.pid("pid");
        until("the child has ended", || !runs(child));
        assert!(case.mode == Mode::Pool || gossipctl.exit_code() == Some(0));
    });
}

#[test]
fn a_daemon_or_a_child_with_a_flag_keeps_running_without_the_lease() {
    leave_running("setsid sleep 600", "");
    leave_running("sleep 600", "--children leave");
}

fn leave_running(child: &str, flags: &str) {
    let script = format!("if [ -e pid ]; then echo again > state; else {child} &> /dev/null & echo $! > pid; fi");
    for_each(&[Mode::Pool, Mode::Lock], &[("left", &script)], |case| {
        let mut gossipctl = case.start(flags);
        let child = case.pid("pid");
        if case.mode == Mode::Pool {
            case.wait_for("state", "again");
            signal(&gossipctl.0, Signal::SIGTERM);
        }
        let code = gossipctl.exit_code();
        assert!(runs(child));
        kill(child, Signal::SIGKILL).unwrap();
        assert!(case.mode == Mode::Pool || code == Some(0));
        assert!(!case.is_leased());
    });
}

#[test]
fn the_children_of_an_interrupted_command_are_never_left() {
    for_each(&[Mode::Pool, Mode::Lock], &[("handled", "trap 'exit 0' TERM; sh program & wait")], |case| {
        case.write("program", STUBBORN);
        let mut gossipctl = case.start("--children leave --grace 500ms");
        let child = case.pid("pid");
        signal(&gossipctl.0, Signal::SIGTERM);
        assert_eq!(gossipctl.exit_code(), Some(143));
        assert!(!runs(child));
    });
}

#[test]
fn work_that_is_marked_done_cannot_give_up_its_children() {
    for_each(&[Mode::Job, Mode::Shard], &[("plain", "true")], |case| {
        assert_eq!(case.start("--children stop").exit_code(), Some(254));
        assert!(case.file("log").contains("needs a pool"));
    });
}

#[test]
#[ignore = "slow"]
fn an_item_is_reported_while_a_child_delays_its_restart() {
    let script = "[ -e pid ] && exit; (sleep 25; echo late > state; exec sleep 600) & echo $! > pid";
    for_each(&[Mode::Pool], &[("idle", script)], |case| {
        let _gossipctl = case.start("--children wait");
        let failed = || expect_exit(0, case.shell("gossipctl run failed r").output()).0;
        case.wait_for("state", "late");
        until("the item is reported", || failed().contains("delays the restart"));
        kill(case.pid("pid"), Signal::SIGKILL).unwrap();
        until("the report is withdrawn", || !failed().contains("delays the restart"));
    });
}

#[test]
fn stopping_an_awaited_child_is_no_success() {
    for_each(&MODES, &[("background", "sleep 600 &")], |case| {
        let mut gossipctl = case.start("");
        case.wait_for("log", "waiting for its child");
        signal(&gossipctl.0, Signal::SIGTERM);
        assert_eq!(gossipctl.exit_code(), Some(143));
    });
}

/// Without the capability to kill, root has as little power over another user's process as any user has.
#[test]
#[ignore = "slow"]
fn a_process_that_cannot_be_killed_is_reported_and_keeps_the_lease() {
    const AS_OTHER_USER: &str = "setpriv --reuid 65534";
    const WITHOUT_KILL: &str = "setpriv --bounding-set -kill";
    let probe = std::process::Command::new("sh").args(["-c", &format!("{WITHOUT_KILL} {AS_OTHER_USER} true")]).output();
    if !probe.unwrap().status.success() {
        return writeln!(std::io::stderr(), "skipped: only root can start a process of another user").unwrap();
    }
    // It outlasts the time after which a worker gives up its shutdown.
    let script = format!("{AS_OTHER_USER} sh -c 'echo $$; sleep 14; echo late; exec sleep 60' > pid; exit");
    for_each(&MODES, &[("other-user", &script)], |case| {
        let mut gossipctl = case.spawn(&format!("{WITHOUT_KILL} {}", case.command_line("--grace 200ms")));
        let program = case.pid("pid");
        signal(&gossipctl.0, Signal::SIGTERM);
        case.wait_for("log", &format!("cannot kill sh (process {program})"));
        case.wait_for("pid", "late");
        assert!(case.is_leased() && gossipctl.0.try_wait().unwrap().is_none());
        kill(program, Signal::SIGKILL).unwrap();
        assert_eq!(gossipctl.exit_code(), Some(143));
        assert!(!case.is_leased());
    });
}

#[test]
fn only_a_whole_cursor_is_saved_and_it_returns_unchanged() {
    let script = r#"printf %s "$GOSSIP_CURSOR_TEXT" | od -An -tx1 >> received; trap 'exit 0' TERM
        printf 'checkpoint  a\t\351\r\ncheckpoint z' >&3; echo $$ >> pid; while :; do sleep 0.1; done"#;
    for_each(&[Mode::Shard, Mode::Pool], &[("cut-off", script)], |case| {
        let mut first = case.start("");
        case.pid("pid");
        signal(&first.0, Signal::SIGTERM);
        first.exit_code();
        assert!(case.file("log").contains("has no line break"), "{}", case.file("log"));
        let _second = case.start("");
        case.wait_for("received", "\n");
        assert_eq!(case.file("received"), " 20 61 09 e9 0d\n");
    });
}
