//! A seed always produces the same run, within one process and across processes.

use std::process::{Command, Stdio};

use gossip_sim::faults::options::{Length, Level};
use gossip_sim::run::{Plan, run};

fn plan(seed: u64, level: Level, length: Length) -> Plan {
    Plan { readable: true, ..Plan::new(seed, level, length) }
}

#[test]
#[ignore = "slow"]
fn the_same_seed_twice_gives_the_same_trace_and_history() {
    for level in Level::ALL {
        for seed in 1..=3 {
            let length = if seed == 3 { Length::Normal } else { Length::Short };
            let first = run(&plan(seed, level, length));
            let second = run(&plan(seed, level, length));
            assert!(first.trace.lines().count() > 20, "seed {seed} at level {level} has almost no trace");
            assert_eq!(first.trace, second.trace, "seed {seed} at level {level}");
            assert_eq!(first.digest, second.digest);
            assert_eq!(first.stats, second.stats);
            assert_eq!(first.history, second.history);
        }
    }
}

#[test]
fn different_seeds_give_different_runs() {
    let digests: std::collections::BTreeSet<u64> =
        (1..=8).map(|seed| run(&plan(seed, Level::CommonFaults, Length::Short)).digest).collect();
    assert_eq!(digests.len(), 8);
}

#[test]
fn a_readable_trace_changes_nothing() {
    let traced = run(&plan(5, Level::CommonFaults, Length::Short));
    let untraced = run(&Plan::new(5, Level::CommonFaults, Length::Short));
    assert_eq!((traced.digest, traced.stats), (untraced.digest, untraced.stats));
    assert!(untraced.trace.is_empty());
}

#[test]
fn two_processes_write_the_same_bytes() {
    let replay = |level: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-sim"));
        let output = command.args(["replay", "--seed", "11", "--level", level, "--length", "short"]).output();
        output.expect("gossip-sim runs").stdout
    };
    for level in ["1", "2", "3", "swarm"] {
        let first = replay(level);
        let second = replay(level);
        assert!(first.len() > 1_000, "level {level} wrote {} bytes", first.len());
        assert!(first == second, "level {level}: two processes wrote different traces");
    }
}

#[test]
fn a_closed_stdout_does_not_change_the_exit_code() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-sim"));
    // Like `head`, close the pipe long before the trace of several hundred kilobytes is written.
    let replay = command.args(["replay", "--seed", "11", "--level", "2"]).stdout(Stdio::piped()).spawn();
    let mut replay = replay.expect("gossip-sim runs");
    drop(replay.stdout.take());
    assert_eq!(replay.wait().expect("gossip-sim exits").code(), Some(0));
}

#[test]
fn invalid_arguments_exit_with_254() {
    let exit_of = |arguments: &[&str]| {
        Command::new(env!("CARGO_BIN_EXE_gossip-sim")).args(arguments).output().expect("gossip-sim runs").status.code()
    };
    assert_eq!(exit_of(&["replay", "--level", "9"]), Some(254));
    assert_eq!(exit_of(&["replay", "--omit", "sunshine"]), Some(254));
    assert_eq!(exit_of(&["run", "--mutant", "no-such-bug"]), Some(254));
    assert_eq!(exit_of(&["run", "--seed", "11", "--level", "1", "--length", "short"]), Some(0));
    // Arguments that would check nothing, or describe an impossible cluster.
    let invalid = [
        ["sweep", "--seeds", "0"],
        ["sweep", "--seconds", "0"],
        ["sweep", "--nodes", "0"],
        ["sweep", "--length", "0"],
        ["run", "--length", "0"],
        ["run", "--length", "18446744073709551615"],
        ["run", "--steps", "0"],
        ["run", "--workers", "0"],
        ["meta", "--times", "1"],
        ["run", "--omit-operations", "1"],
        ["run", "--omit-operations", "99.1"],
        ["run", "--omit-strikes", "9999"],
    ];
    for arguments in invalid {
        assert_eq!(exit_of(&arguments), Some(254), "{arguments:?}");
    }
}

#[test]
fn the_swarm_flag_overrides_a_level_from_the_environment() {
    let exit_of = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-sim"));
        let output = command.env("SIM_LEVEL", "3").args(arguments).output().expect("gossip-sim runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let short = ["--seed", "11", "--length", "short"];
    let (code, text) = exit_of(&[&["run", "--swarm"], &short[..]].concat());
    assert!(code == Some(0) && text.contains("level swarm"), "{text}");
    assert_eq!(exit_of(&[&["run", "--swarm", "--level", "2"], &short[..]].concat()).0, Some(254));
    let (code, text) = exit_of(&["sweep", "--level", "1", "--seeds", "1", "--length", "short", "--any-coverage"]);
    assert!(text.contains("level 1: seeds 1..2"), "{text}");
    assert_ne!(code, Some(254));
}

#[test]
fn unchecked_invariants_and_empty_runs_are_detected() {
    let plan = |seed| Plan::new(seed, Level::NoFaults, Length::Short);
    let mut result = gossip_sim::sweep::sweep(Level::NoFaults, &gossip_testkit::sweep::Sweep::of_seeds(1, 2), plan);
    assert!(result.failures.is_empty());
    result.judged.fill(1);
    assert_eq!(result.unjudged(), Vec::<&str>::new());
    result.judged[1] = 0;
    assert_eq!(result.unjudged(), ["S2"]);
    let mut one = run(&plan(1));
    assert!(!one.is_empty(&plan(1)));
    one.stats.applies = 0;
    assert!(one.is_empty(&plan(1)));
}
