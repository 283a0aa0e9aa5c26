//! `make verify`, `test-all`, `mutants` and their parts, with the real `gossip-verify` and nodes that cannot start.

use gossip_testkit::record::result::RunResult;

use crate::checkout::{Checkout, assert_line, program};

/// A node script that makes the run fail.
pub(crate) const CRASHES: &str = "echo 'the disk is damaged' >&2; exit 3";
/// A node script that makes the run's verdict unknown: the harness's own write to the nodes' folder finds no space.
pub(crate) const DISK_FULL: &str = "until [[ $1 == --data ]]; do shift; done; ln -sf /dev/full ${2%/*}/.room; exit 3";

const PAIR: &str = "--workload crash-recovery --nemesis none";

/// Replaces every build of the node binary with this script.
fn set_node(checkout: &Checkout, script: &str) {
    for folder in ["release", "released", "mutants/release"] {
        let script = format!("[[ $* == --version || $* == *--help ]] && exit 0\n{script}");
        checkout.script(&format!("target/{folder}/gossip-worker"), &script);
    }
    wrap_verify(checkout, "");
}

/// Runs `before`, and then the real `gossip-verify` with the checkout's node.
fn wrap_verify(checkout: &Checkout, before: &str) {
    let verify = program("gossip-verify");
    let script =
        format!("{before}\nGOSSIP_VERIFY_WORKER=$PWD/target/release/gossip-worker exec '{}' \"$@\"", verify.display());
    checkout.script("target/release/gossip-verify", &script);
}

fn checkout(node: &str) -> Checkout {
    let checkout = Checkout::new();
    set_node(&checkout, node);
    checkout
}

/// The result that `gossip-verify` writes for a run with this node script.
pub(crate) fn real_result(node: &str) -> RunResult {
    let checkout = checkout(node);
    checkout.expect(2, &format!("make verify ARGS='{PAIR}'"));
    serde_json::from_str(&checkout.read("store/latest/result.json")).expect("a result")
}

#[test]
fn make_verify_and_test_all_report_a_failure_and_an_unknown_run() {
    for (node, code, word) in [(CRASHES, 1, "FAIL"), (DISK_FULL, 2, "UNKNOWN")] {
        let checkout = checkout(node);
        let output = checkout.expect(2, &format!("make verify ARGS='{PAIR}'"));
        assert_line(&output, &format!("target/release/gossip-verify test {PAIR}"));
        assert_line(&output, &format!("*Result: {word}*"));
        assert_line(&output, &format!("make: * Error {code}"));
        checkout.expect(code, &format!("target/release/gossip-verify test-all {PAIR} --result-file all.json"));
        let summary: serde_json::Value = serde_json::from_str(&checkout.read("all.json")).expect("JSON");
        assert_eq!(summary["runs"][0]["result"]["verdict"], word);
        checkout.expect(254, &format!("target/release/gossip-verify test-all {PAIR} --result-file missing/all.json"));
    }
}

#[test]
fn the_local_tier_has_the_verdict_of_each_run() {
    for (node, code, rest) in [(CRASHES, 1, "INVALID|#|*|node; *"), (DISK_FULL, 2, "unknown|#|*harness: *")] {
        let checkout = checkout(node);
        checkout.expect(code, &format!("tools/nightly {PAIR} local"));
        checkout.assert_row(&format!("local|crash-recovery|none|3|*|{rest}|*/gossip-verify* test --nodes 3 {PAIR} *"));
        assert_eq!(checkout.rows_in("out").len(), 1);
        checkout.expect(code, "tools/signoff 1 --from out");
    }
}

#[test]
#[ignore = "slow"]
fn the_local_tier_includes_tls_an_upgrade_and_long_faults() {
    let checkout = checkout(CRASHES);
    checkout.expect(1, "tools/signoff 1 local --workload full-lifecycle,asymmetric-partition");
    assert!(checkout.path("ran-packaged").exists());
    let rows = checkout.rows_in("target/signoff/1").join("\n");
    assert_line(&rows, "local|full-lifecycle|combined|3|* --tls*");
    assert_line(&rows, "local|full-lifecycle|upgrade|3|*|INVALID|* --old-bin target/released/gossip-worker*");
    let document = checkout.read("signoff-1.md");
    assert!(!document.contains("tests of TLS"), "{document}");
    assert!(!document.contains("full-lifecycle combined"), "{document}");
    assert_line(&document, "- part local: * pairs of workload and nemesis without a run: *lock combined*");

    checkout.script("tools/build-released", "exit 101");
    checkout.expect(2, "tools/nightly local --nemesis upgrade");
    checkout.assert_row("local|full-lifecycle|upgrade|3|-|unknown|#|-|the last release was not built, exit 101*");
}

#[test]
fn a_local_run_is_repeated_only_after_too_little_evidence() {
    let checkout = checkout(&format!("[[ -e ${{0%/target/*}}/second ]] || {{ {DISK_FULL}; }}; {CRASHES}"));
    wrap_verify(&checkout, "[[ ! -e first ]] || touch second; touch first; echo >>attempts");
    checkout.expect(2, &format!("tools/nightly {PAIR} local"));
    assert_eq!(checkout.read("attempts").len(), 1);

    checkout.expect(0, "rm first attempts; mv target/release/gossip-verify verify");
    let allows_repeat = r#"./verify "$@"; code=$?; sed -i '/"retryable"/s/false/true/' "${@: -1}"; exit $code"#;
    checkout.script("target/release/gossip-verify", allows_repeat);
    checkout.expect(1, &format!("tools/nightly {PAIR} local"));
    checkout.assert_row(
        "local|crash-recovery|none|3|*|INVALID|#|*|repeated after an unknown verdict (*harness: *); node; *",
    );
    assert_eq!((checkout.rows_in("out").len(), checkout.read("attempts").len()), (1, 2));
}

#[test]
#[ignore = "slow"]
fn a_slice_in_which_one_real_node_crashes_once_is_not_valid() {
    let checkout = checkout(&format!(
        r#"root=${{0%/target/*}}
        if mkdir $root/crashed 2>/dev/null; then
            (until grep -qrs :acquire $root/out/local; do sleep 0.1; kill -0 $$ || exit; done; kill -KILL $$) &
        fi
        exec '{}' "$@""#,
        program("gossip-worker").display()
    ));
    checkout.expect(1, &format!("NIGHTLY_TIME_LIMIT=5 tools/nightly {PAIR} local"));
    checkout.assert_row("local|crash-recovery|none|3|*|INVALID|*ended by itself*");
}

#[test]
fn the_result_of_an_earlier_nightly_is_not_used_again() {
    let checkout = checkout(CRASHES);
    checkout.expect(1, &format!("tools/nightly {PAIR} local"));
    wrap_verify(&checkout, "exit 0");
    checkout.expect(2, &format!("tools/nightly {PAIR} local"));
    checkout.assert_row("local|crash-recovery|none|3|-|unknown|#|-|no result, exit 0; *");
}

#[test]
fn the_command_of_a_run_without_a_result_repeats_only_that_run() {
    let checkout = Checkout::new();
    let slice = "--workload lease-exclusivity --nemesis pause-random-node local";
    checkout.expect(2, &format!("NIGHTLY_TIME_LIMIT=1 tools/nightly {slice}"));
    checkout
        .assert_row("local|*|no result, exit 254; *|target/release/gossip-verify * --test-seed 7 * --time-limit 1*");
    let repeated = checkout.expect(254, "eval \"$(cut -f 10 out/rows.tsv)\"");
    assert_eq!(repeated, checkout.expect(0, "cat out/local-*.log"));
}

#[test]
fn mutants_tells_a_caught_bug_from_a_missed_one_and_from_an_unknown_run() {
    // Only the first bug is expected to make a node exit.
    for (node, bug, code, rest) in [
        (CRASHES, "restart-drops-tail", 0, "caught|#|failed:node 1|crash-recovery: caught by node"),
        (CRASHES, "fence-unchecked", 1, "MISSED|#|failed:node 1|lease-exclusivity: missed (violated: node)"),
        (DISK_FULL, "fence-unchecked", 2, "unproven|#|-|lease-exclusivity: unproven: *"),
    ] {
        let checkout = checkout(node);
        checkout.expect(code, &format!("tools/mutants --tries 1 --only {bug}"));
        wrap_verify(&checkout, &format!("set -- \"$@\" --only {bug}"));
        checkout.expect(code, "tools/nightly mutants");
        checkout.assert_row(&format!("mutants|{bug}|*|{rest}|tools/mutants --time-limit 15 --tries 6 --only {bug}"));
        checkout.expect(if code == 1 { 1 } else { 2 }, "tools/signoff 1 --from out");
        let caught = format!("| planted bugs caught, local tier | {} of 1 |", u8::from(code == 0));
        assert_line(&checkout.read("signoff-1.md"), &caught);
    }
}

#[test]
fn concurrent_searches_each_get_their_own_verdict() {
    let checkout = checkout(CRASHES);
    let output = checkout.expect(1, "tools/mutants --jobs 2 --tries 1 --only fence-unchecked,restart-drops-tail");
    assert_line(&output, "| fence-unchecked | * | **missed** (violated: node) | *");
    assert_line(&output, "| restart-drops-tail | * | node | *");
    checkout.expect(254, "tools/mutants --jobs 0");
}

#[test]
fn mutants_refuses_an_empty_selection() {
    let output = checkout(CRASHES).expect(254, "tools/mutants --quick --only stale-read");
    assert!(output.contains("excludes every bug"), "{output}");
}
