//! The part `soak`, with a stub of the benchmark.

use crate::checkout::Checkout;

#[test]
fn the_exit_code_of_the_benchmark_is_the_verdict() {
    let checkout = Checkout::new();
    for (exit, code, verdict) in [(0, 0, "valid"), (1, 1, "INVALID"), (101, 2, "unknown")] {
        checkout.script("target/release/gossip-bench", &format!("exit {exit}"));
        checkout.expect(code, "NIGHTLY_SOAK_SECONDS=5 tools/nightly soak");
        checkout
            .assert_row(&format!("soak|soak|*|{verdict}|*|target/release/gossip-bench --only soak --soak-seconds 5"));
    }
}
