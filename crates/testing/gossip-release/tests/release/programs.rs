//! `tools/programs`: which build a test of real nodes gets.

use crate::checkout::Checkout;

/// A checkout whose release build is older than its sources, and whose debug build is newer.
fn checkout() -> Checkout {
    let checkout = Checkout::new();
    for folder in ["release", "debug"] {
        for program in ["gossip-worker", "gossip-verify", "gossip-scan", "gossipctl"] {
            checkout.script(&format!("target/{folder}/{program}"), &format!("echo ran {folder}"));
        }
    }
    checkout.expect(0, "touch -h -d '3 hours ago' target/release/* && touch -d '1 hour ago' target/debug/*");
    checkout.expect(
        0,
        "mkdir -p jepsen/gossip-rs && touch -d '2 hours ago' Cargo.{toml,lock} crates jepsen/gossip-rs/resources",
    );
    checkout
}

#[test]
fn only_light_runs_get_the_debug_build() {
    let checkout = checkout();
    for (command, build) in [
        ("make verify", "debug"),
        ("make verify ARGS='--test-seed 7'", "debug"),
        ("make verify ARGS='--test-seed=7 --store \"my runs\" --time-limit 10'", "debug"),
        ("make verify ARGS='--test-seed 7 --tls'", "release"),
        ("make verify ARGS='--time-limit 600'", "release"),
        ("make verify ARGS=--test-seed", "release"),
        ("GOSSIP_VERIFY_NEMESIS=combined make verify", "release"),
        ("make build && make verify", "release"),
        ("touch -d '1 hour' crates && make verify", "debug"),
    ] {
        assert!(checkout.expect(0, command).contains(&format!("ran {build}")), "{command}");
    }
}

#[test]
fn jepsen_gets_the_newest_build_and_prefers_an_optimized_one_of_the_same_sources() {
    let checkout = checkout();
    let found_after = |command: &str| checkout.expect(0, &format!("{command} >/dev/null 2>&1; tools/programs find"));

    assert_eq!(found_after("make build CARGO=false"), "target/debug\n");
    assert_eq!(found_after("make build"), "target/release\n");
    assert_eq!(found_after("touch -d '2 hours' target/debug/*"), "target/release\n");
    assert_eq!(found_after("touch -d '1 hour' crates"), "target/debug\n");
    assert!(found_after("touch -d '3 hours' target/release/gossip-scan").contains("Warning: target/debug/gossip-scan"));
    assert_eq!(found_after("rm -r target"), "");
}
