//! The client passes a short sweep, and seeds replay exactly.

use std::process::Command;

/// The exit code and the output.
fn simulate(arguments: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-client-sim"));
    let output = command.args(arguments.split(' ')).output().expect("it starts");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn a_short_sweep_finds_no_violation_and_reaches_every_event() {
    let (code, output) = simulate("sweep --seeds 20");
    assert_eq!(code, Some(0), "{output}");
}

#[test]
fn a_seed_replays_exactly() {
    let traces = [1, 2].map(|seed| {
        let [(_, first), (_, second)] = [(); 2].map(|()| simulate(&format!("replay --seed {seed}")));
        assert!(first.lines().count() > 100, "{first}");
        let difference = first.lines().zip(second.lines()).find(|(a, b)| a != b);
        assert!(first == second, "seed {seed}: {difference:#?}");
        first
    });
    assert!(traces[0] != traces[1], "the seed has no effect");
}

/// Otherwise a seed that fails in a sweep could pass on its own.
#[test]
fn a_seed_does_not_depend_on_the_seeds_before_it() {
    let counts = |arguments| -> Vec<u64> {
        simulate(arguments).1.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok()).collect()
    };
    let (first, second) = (counts("sweep --seed 3 --seeds 1"), counts("sweep --seed 4 --seeds 1"));
    let sums: Vec<u64> = first.iter().zip(second).map(|(a, b)| a + b).collect();
    assert!(!sums.is_empty());
    assert_eq!(counts("sweep --seed 3 --seeds 2"), sums);
}
