//! The part `fuzz`, with a stub of its script.

use crate::checkout::Checkout;

#[test]
fn the_exit_code_of_the_script_is_the_verdict() {
    let checkout = Checkout::new();
    for (exit, code, verdict) in [(0, 0, "valid"), (1, 1, "INVALID"), (255, 2, "unknown")] {
        checkout.script("tools/fuzz", &format!("exit {exit}"));
        checkout.expect(code, "NIGHTLY_FUZZ_SECONDS=5 tools/nightly fuzz");
        checkout.assert_row(&format!("fuzz|fuzz|*|{verdict}|*|FUZZ_SECONDS=5 FUZZ_SEED=7 tools/fuzz"));
    }
}
