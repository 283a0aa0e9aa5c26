//! The part `cost`, with a stub of the benchmark.

use crate::checkout::{Checkout, assert_line};

fn measure(checkout: &Checkout, value: f64, exit: u8) {
    let costs = format!(r#"[{{"name": "leader instructions", "value": {value}, "last_release": 100}}]"#);
    checkout.script("path/valgrind", "true");
    checkout.script("target/release/gossip-bench", &format!("echo '{costs}' >$6; exit {exit}"));
}

#[test]
fn a_rise_fails_the_part_and_a_missing_measurement_is_unknown() {
    let checkout = Checkout::new();
    for (value, exit, code) in [(105.0, 0, 0), (100.0, 1, 1), (100.0, 3, 2), (106.0, 0, 1), (106.5, 1, 1)] {
        measure(&checkout, value, exit);
        checkout.expect(code, "tools/nightly cost");
    }
    checkout.assert_row("cost|leader instructions|*|INVALID|#|value 106.5, last-release 100|6.5 % above *");
    for (program, script, cells) in [
        ("target/release/gossip-bench", "echo [] >$6", "*nothing was run*"),
        ("tools/build-released", "false", "*was not built*"),
        ("path/valgrind", "false", "*|skipped|*"),
    ] {
        checkout.script(program, script);
        checkout.expect(2, "tools/nightly cost");
        checkout.assert_row(cells);
    }
}

#[test]
fn a_rise_since_an_earlier_night_is_reported() {
    let checkout = Checkout::new();
    measure(&checkout, 80.5, 0);
    checkout.expect(0, "tools/nightly cost");
    measure(&checkout, 90.0, 0);
    let summary = checkout.expect(0, "tools/nightly cost --previous out");
    assert_line(&summary, "- higher cost: leader instructions 90, up from 80.5");
}
