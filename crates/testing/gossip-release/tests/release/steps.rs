//! The steps of `tools/test`, and the tiers `test` and `compatibility`.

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
    for name in ["path/ruff", "path/mypy", "path/pytest", "tools/format-clojure", "tools/readme"] {
        checkout.script(name, "true");
    }
    checkout.script("target/debug/gossip-verify", "true");
    checkout
}

fn step_names(checkout: &Checkout) -> Vec<String> {
    let result: serde_json::Value = serde_json::from_str(&checkout.read("steps.json")).expect("JSON");
    result["steps"].as_array().expect("steps").iter().map(|step| step["name"].to_string()).collect()
}

#[test]
fn a_failed_step_fails_the_tests_and_the_tier() {
    let checkout = with_steps(r#"step 'a "quoted\" name' false; step second true"#);
    checkout.expect(2, "make test");
    checkout.expect(1, "tools/nightly test");
    checkout
        .assert_row(r#"test|make test|*|INVALID|#|1 passed, 1 failed, 0 skipped|failed: a "quoted\" name (exit 1)|*"#);
}

#[test]
fn a_skipped_step_fails_strict_mode_and_makes_the_tier_unknown() {
    let checkout = with_steps("step first true; skip lint 'no linter'");
    checkout.expect(0, "make test");
    checkout.expect(2, "make test ARGS=--strict");
    checkout.expect(254, "tools/test --strikt");
    checkout.expect(2, "tools/nightly test");
    checkout.assert_row("test|lint|-|-|-|skipped|#|-|no linter|make test");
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
    let output = checkout.expect(0, "tools/test --result-file steps.json");
    assert_line(&output, "skipped * client's API of the last release (commit * is not in this clone)");
    let all = step_names(&checkout);
    checkout.script("path/cargo", "[[ $1 != build ]]");
    let output = checkout.expect(1, "tools/test --result-file steps.json");
    assert_line(&output, "skipped * cargo test (the build failed)");
    assert_eq!(step_names(&checkout), all);
}

#[test]
fn the_tests_use_the_development_build() {
    let checkout = with_real_script();
    checkout.script("path/cargo", "[[ $CARGO_TARGET_DIR == $PWD/target && $* != *--release* ]]");
    checkout.script("jepsen/gossip-rs/bin/test", "[[ $GOSSIP_BIN_DIR == $PWD/target/debug ]]");
    assert_line(&checkout.expect(0, "tools/test"), "passed * s  build");
}

#[test]
fn the_compatibility_tier_has_the_verdict_of_each_check() {
    let checkout = Checkout::new();
    assert!(checkout.expect(2, "tools/nightly compatibility").contains("is not in this clone"));
    checkout.assert_row("compatibility|contract|*|skipped|*");
    checkout.expect(0, "echo last_release=HEAD >tools/lib/released.sh");
    checkout.script("path/cargo-semver-checks", "true");
    checkout.write("crates/gossip-proto/proto/a.proto", "");
    checkout.expect(0, "git add crates");
    checkout.commit();
    for (exit, code, verdict) in [(0, 0, "valid"), (100, 1, "INVALID"), (101, 2, "unknown")] {
        checkout.script("path/buf", &format!("exit {exit}"));
        checkout.expect(code, "tools/nightly compatibility");
        checkout.assert_row(&format!("compatibility|contract|*|{verdict}|*|tools/lint contract"));
        checkout.assert_row("compatibility|api|*|valid|*");
    }
}
