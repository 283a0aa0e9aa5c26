//! The steps of `tools/test`, and the parts `test` and `compatibility`.

use std::collections::BTreeSet;

use crate::checkout::{Checkout, assert_line};

/// Replaces the steps of `tools/test`, but not the code that records them.
fn with_steps(steps: &str) -> Checkout {
    let checkout = Checkout::new();
    checkout.script("tools/test", &format!("set -u; . tools/lib/steps.sh; read_options \"$@\"\n{steps}\nfinish"));
    checkout
}

/// The real `tools/test`, in which every step's command does nothing.
fn with_real_script() -> Checkout {
    let checkout = Checkout::new();
    for name in ["tools/lint", "tools/selftest", "tools/docs", "tools/tutorial", "jepsen/gossip-rs/bin/test"] {
        checkout.script(name, "true");
    }
    for name in ["shellcheck", "actionlint", "cargo-deny", "clj-kondo", "cargo-semver-checks", "sqlite3", "rustup"] {
        checkout.script(&format!("path/{name}"), "true");
    }
    for name in [
        "path/npm",
        "path/ruff",
        "path/mypy",
        "path/pytest",
        "tools/format-clojure",
        "tools/readme",
        "tools/fuzz",
        "path/go",
        "tools/examples",
    ] {
        checkout.script(name, "true");
    }
    checkout.script("target/debug/gossip-verify", "true");
    checkout.expect(0, "echo 'check_groups() { :; }' >>tools/lib/rust-tests.sh");
    checkout
}

fn step_names(checkout: &Checkout) -> Vec<String> {
    let result: serde_json::Value = serde_json::from_str(&checkout.read("steps.json")).expect("JSON");
    result["steps"].as_array().expect("steps").iter().map(|step| step["name"].to_string()).collect()
}

#[test]
fn a_failed_step_fails_the_tests_and_the_part() {
    let checkout = with_steps(r#"step 'a "quoted\" name' false; step second true"#);
    checkout.expect(2, "make test");
    checkout.expect(1, "tools/nightly test");
    checkout
        .assert_row(r#"test|make test|*|INVALID|#|1 passed, 1 failed, 0 skipped|failed: a "quoted\" name (exit 1)|*"#);
}

#[test]
fn only_a_failed_step_prints_its_output_and_the_run_ends_with_the_failed_tests() {
    let checkout = with_steps("step first echo unread; step second cat results missing; step third true");
    let failure = "---- a::b stdout ----\nthread 'a::b' panicked at a.rs:1:\nit differs\n";
    checkout.write("results", &format!("failures:\n\n{failure}\ntest result: FAILED\n"));
    let output = checkout.expect(1, "tools/test");
    assert!(output.ends_with(failure) && !output.contains("unread"), "{output}");
}

#[test]
fn a_skipped_step_fails_strict_mode_and_makes_the_part_unknown() {
    let checkout = with_steps("step first true; skip lint 'no linter'");
    checkout.expect(0, "make test");
    checkout.expect(2, "make test ARGS=--strict");
    checkout.expect(0, "tools/test --strict --may-skip lint --may-skip first");
    checkout.expect(1, "tools/test --strict --may-skip 'lint Python'");
    checkout.expect(254, "tools/test --strikt");
    checkout.expect(2, "tools/nightly test");
    checkout.assert_row("test|lint|-|-|-|skipped|#|-|no linter|SEARCH_SEEDS=1 make test-all");
    let checkout = with_steps("step first true");
    checkout.expect(0, "make test ARGS=--strict");
    checkout.expect(0, "tools/nightly test");
}

#[test]
fn tests_that_end_early_or_have_no_steps_are_unknown() {
    for steps in ["step first true; exit 0", ""] {
        with_steps(steps).expect(2, "tools/nightly test");
    }
}

#[test]
fn every_step_is_listed_even_without_history_or_a_build() {
    let checkout = with_real_script();
    let output = checkout.expect(0, "tools/test --all --result-file steps.json");
    assert_line(&output, "skipped * client's API of the last release (commit * is not in this clone)");
    let all = step_names(&checkout);
    checkout.script("path/cargo", "[[ $1 != build ]]");
    let output = checkout.expect(1, "tools/test --all --result-file steps.json");
    assert_line(&output, "skipped * cargo test (the build failed)");
    assert_eq!(step_names(&checkout), all);
}

#[test]
fn the_clojure_tests_that_the_suite_leaves_out_are_a_skipped_step() {
    let checkout = with_real_script();
    checkout.write("jepsen/gossip-rs/bin/test", include_str!("../../../../../jepsen/gossip-rs/bin/test"));
    checkout.expect(0, "rm target/debug/gossip-verify");

    let output = checkout.expect(1, "tools/test --rest");
    assert_line(&output, "passed * Clojure tests");
    assert_line(&output, "skipped * Clojure tests that need Jepsen (gossip-verify is not built*)");
}

#[test]
fn the_two_parts_together_are_all_steps_and_share_only_the_build() {
    let checkout = with_real_script();
    let [quick, rest, all, strict] = ["", "--rest", "--all", "--strict"].map(|option| {
        checkout.expect(0, &format!("tools/test {option} --result-file steps.json || true"));
        BTreeSet::from_iter(step_names(&checkout))
    });
    assert_eq!(&quick | &rest, all);
    assert_eq!(strict, all);
    assert_eq!(Vec::from_iter(&quick & &rest), [r#""build""#]);
}

#[test]
fn the_tests_of_the_nightly_runner_are_not_among_the_quick_ones() {
    let checkout = with_real_script();
    checkout.write("crates/testing/gossip-release/tests/release/main.rs", "");
    checkout.script("path/cargo", "[[ $* != *--test=release* ]]");
    checkout.expect(0, "tools/test");
    checkout.expect(1, "tools/test --rest");
}

#[test]
fn the_toolchain_is_changed_only_on_request() {
    let checkout = with_real_script();
    checkout.script("path/rustup", "touch installed");
    checkout.expect(0, "make test-all && test ! -e installed");
    checkout.expect(0, "make test-all ARGS=--install && test -e installed");
}

#[test]
fn the_users_settings_reach_no_step() {
    let checkout = with_real_script();
    checkout.script("path/cargo", "[[ -z $GOSSIP_TENANT ]]");
    checkout.expect(0, "GOSSIP_TENANT=mine make test");
}

#[test]
fn another_system_than_linux_is_refused_before_the_build() {
    let checkout = with_real_script();
    checkout.script("path/uname", "echo Darwin");
    checkout.script("path/cargo", "touch built");
    for command in ["make test", "make verify"] {
        assert!(checkout.expect(2, command).contains("make jepsen"));
    }
    assert!(!checkout.path("built").exists());
}

#[test]
fn the_tests_use_the_development_build() {
    let checkout = with_real_script();
    checkout.script("path/cargo", "[[ $CARGO_TARGET_DIR == $PWD/target && $* != *--release* ]]");
    checkout.script("jepsen/gossip-rs/bin/test", "[[ $GOSSIP_BIN_DIR == $PWD/target/debug ]]");
    assert_line(&checkout.expect(0, "tools/test --all"), "passed * s  build");
}

#[test]
fn the_compatibility_part_has_the_verdict_of_each_check() {
    let checkout = Checkout::new();
    assert!(checkout.expect(2, "tools/nightly compatibility").contains("is not in this clone"));
    checkout.assert_row("compatibility|contract|*|skipped|*");
    checkout.expect(0, "echo last_release=HEAD >tools/lib/released.sh");
    checkout.script("path/cargo-semver-checks", "true");
    checkout.write("crates/gossip-proto/proto/a.proto", "");
    checkout.write("crates/gossip-client/src/lib.rs", "pub use gossip_proto::v1::A;");
    checkout.expect(0, "git add crates");
    checkout.commit();
    for (exit, code, verdict) in [(0, 0, "valid"), (100, 1, "INVALID"), (101, 2, "unknown")] {
        checkout.script("path/buf", &format!("[[ $1 != breaking ]] || exit {exit}"));
        checkout.expect(code, "tools/nightly compatibility");
        checkout.assert_row(&format!("compatibility|contract|*|{verdict}|*|tools/lint contract"));
        checkout.assert_row("compatibility|api|*|valid|*");
    }
    checkout.script("path/buf", "cat $2/a.proto");
    checkout.write("crates/gossip-proto/proto/a.proto", "a new field");
    assert!(checkout.expect(100, "tools/lint api").contains("gossip_client::A has changed"));
    checkout.write("crates/gossip-client/src/lib.rs", "");
    assert!(checkout.expect(100, "tools/lint api").contains("no longer exports"));
}

#[test]
fn an_advisory_fails_and_a_missing_database_skips_the_check() {
    let checkout = Checkout::new();
    for (fetch, check, code, verdict) in [(0, 0, 0, "valid"), (0, 1, 1, "INVALID"), (1, 1, 2, "skipped")] {
        checkout.script("path/cargo-deny", &format!("[[ $1 != fetch ]] || exit {fetch}; exit {check}"));
        checkout.expect(code, "tools/nightly advisories");
        checkout.assert_row(&format!("advisories|advisories|*|{verdict}|*|tools/lint advisories"));
    }
}

#[test]
fn only_the_nightly_searches_for_new_seeds() {
    let checkout = with_steps(r#"step search test -z "${SEARCH_SEEDS-}""#);
    checkout.expect(1, "tools/nightly test");
    checkout.expect(2, "tools/signoff 1 test");
    assert!(checkout.read("signoff-1.md").contains("| test | 1 PASS |"));
}

#[test]
fn a_warning_in_a_c_file_fails_the_lint() {
    let checkout = Checkout::new();
    checkout.write("a.c", "int same(int value) { return value; }");
    checkout.expect(0, "tools/lint c");
    checkout.write("b.c", "int zero(int value) { return 0; }");
    assert!(checkout.expect(123, "tools/lint c").contains("unused parameter"));
}
