//! `make sim` and the part `simulation`, with the real simulator.

use crate::checkout::{Checkout, assert_line, program, sweep_result};

/// Limits each sweep to a single short seed. `arguments` is a Bash expression for the other arguments.
fn shorten(checkout: &Checkout, arguments: &str, after: &str) {
    let script = format!("'{}' {arguments} --seeds 1 --length short\n{after}", program("gossip-sim").display());
    checkout.script("target/release/gossip-sim", &script);
}

#[test]
fn make_sim_fails_unless_the_sweep_passes() {
    let checkout = Checkout::new();
    checkout.script("path/cargo", "while [[ $1 != -- ]]; do shift; done; exec target/release/gossip-sim \"${@:2}\"");
    let make = |options: &str| format!("make sim ARGS='--seeds 1 --length short {options}'");
    assert_line(&checkout.expect(2, &make("")), "make: * Error 1");
    assert_line(&checkout.expect(2, &make("--any-coverage")), "make: * Error 2");
    checkout.expect(0, &make("--any-coverage --unjudged"));
    assert_line(&checkout.expect(2, &format!("SIM_RESULT_FILE=missing/file {}", make(""))), "make: * Error 254");
}

#[test]
fn a_sweep_that_is_too_short_is_unknown() {
    let checkout = Checkout::new();
    shorten(&checkout, "\"$@\" --unjudged", "");
    let output = checkout.expect(2, "tools/nightly simulation");
    assert_eq!(output.lines().last(), Some("out: UNKNOWN"));
    checkout.assert_row(
        "simulation|level 2|drawn|drawn|1188045027|unknown|#|1 seeds, * applies|never reached: *|\
         target/release/gossip-sim sweep --levels 2 --seed 1188045027 --seeds 1 --any-coverage",
    );
    assert_eq!(checkout.rows_in("out").len(), 4);
}

#[test]
fn a_failing_result_counts_even_if_the_exit_code_is_0() {
    let checkout = Checkout::new();
    shorten(&checkout, "${@/--any-coverage}", "exit 0");
    checkout.expect(1, "tools/nightly simulation");
    checkout.assert_row("simulation|level 3|*|INVALID|*");
}

#[test]
fn a_failing_exit_code_counts_even_if_the_result_shows_no_failure() {
    let checkout = Checkout::new();
    shorten(&checkout, "\"$@\" --unjudged", "exit 1");
    checkout.expect(1, "tools/nightly simulation");
    checkout
        .assert_row("simulation|entire part|-|-|-|INVALID|#|-|exit 1, although no test result explains this exit code; see simulation-1.log|*");
}

#[test]
fn a_sweep_that_ran_nothing_is_unknown() {
    let checkout = Checkout::new();
    checkout.script("target/release/gossip-sim", "echo '{\"levels\": []}' >$SIM_RESULT_FILE");
    checkout.expect(2, "tools/nightly simulation");
    checkout.assert_row(
        "simulation|*|unknown|#|-|exit 0, and nothing was run; *|* NIGHTLY_SEED=7 make nightly ARGS=simulation",
    );
}

#[test]
fn the_output_ends_with_a_command_that_repeats_the_same_plan() {
    let checkout = Checkout::new();
    checkout.script("target/release/gossip-sim", "echo '{\"levels\": []}' >$SIM_RESULT_FILE");
    let options = "simulation --workload lock,rebalance --full-matrix --part 1/2";
    let output = checkout.expect(2, &format!("NIGHTLY_ARCHIVE= NIGHTLY_SIM_SECONDS=9 tools/nightly {options}"));

    let variables = "NIGHTLY_ARCHIVE='' NIGHTLY_SIM_SECONDS=9 JEPSEN_MUTANT_SEED=7 NIGHTLY_SEED=7";
    let command = format!("{variables} make weekly ARGS='{options}'");
    let (_, end) = output.rsplit_once("## ").unwrap();
    assert!(end.starts_with("Did not pass") && end.contains(&command), "{output}");

    let repeated = checkout.expect(2, &command);
    assert!(repeated.contains(&format!("repeat it: `{command}`")), "{repeated}");
}

#[test]
fn a_resumed_sign_off_repeats_only_the_unfinished_levels() {
    let checkout = Checkout::new();
    let interrupt_second = "echo $3 >>levels; [[ $(wc -l <levels) != 2 ]] || kill -KILL $PPID";
    shorten(&checkout, "\"$@\" --unjudged", interrupt_second);
    checkout.expect(137, "tools/signoff 1 simulation; exit $?");
    assert_line(
        &checkout.expect(0, "cat target/signoff/1/*/summary.md"),
        "The tests are still running, or were killed.",
    );
    checkout.expect(2, "tools/signoff 1 simulation");
    assert_eq!(checkout.read("levels"), "1\n2\n2\n3\n");
    assert_eq!(checkout.rows_in("target/signoff/1").len(), 4);
}

#[test]
fn each_sweep_gets_the_number_of_jobs() {
    let checkout = Checkout::new();
    let script = format!("echo \"$*\" >>calls; {}", sweep_result("PASS", ""));
    checkout.script("target/release/gossip-sim", &script);
    checkout.script("target/client-sim/release/gossip-client-sim", &script);
    checkout.expect(0, "NIGHTLY_SIM_JOBS=5 tools/nightly simulation");
    assert_eq!(checkout.read("calls").matches(" --jobs 5\n").count(), 4);
    checkout.assert_row("simulation|sim-client|*|valid|#|37 seeds|*|make sim-client ARGS='--seed 4 --seeds 37'");
}

#[test]
fn a_sweep_that_did_not_pass_keeps_its_program_and_replays_its_seed() {
    let checkout = Checkout::new();
    checkout.script("target/release/gossip-sim", &sweep_result("PASS", ""));
    for (code, verdict, stored) in [(1, "FAIL", "INVALID"), (2, "UNKNOWN", "unknown")] {
        let result = sweep_result(verdict, r#", "replay": "sim replay --seed 5""#);
        checkout.script("target/client-sim/release/gossip-client-sim", &format!("{result}; exit {code}"));
        checkout.expect(code, "tools/nightly simulation");
        checkout.assert_row(&format!("simulation|sim-client|*|{stored}|#|37 seeds|S1|sim replay --seed 5"));
        checkout.expect(code, "SIM_RESULT_FILE=/dev/null out/gossip-client-sim");
    }
}
