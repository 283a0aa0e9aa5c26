//! Tests of the comparison with an earlier night.

use gossip_check::judge::Validity;
use gossip_testkit::record::result::RunResult;

use crate::checkout::assert_line;
use crate::jepsen_stub::{answer, checkout, pass, prepare, result, violation};

const NIGHT: &str = "tools/nightly jepsen --workload lock --nemesis combined";
const NOTHING: &str = "- no new failure, longer outage, higher cost or lost coverage";

#[test]
fn the_summary_lists_only_what_is_new() {
    let outage = |seconds| answer(&RunResult { longest_healthy_outage_s: Some(seconds), ..result(Validity::True) }, 0);
    let unchecked = answer(&RunResult { checks: Default::default(), ..result(Validity::True) }, 0);
    let checkout = checkout();
    checkout.expect(0, NIGHT);
    for (answer, code, line) in [
        (pass(), 0, NOTHING),
        (outage(1.0), 0, "- not compared: part jepsen measured no outage with a healthy majority then"),
        (outage(1.4), 0, NOTHING),
        (outage(2.5), 0, "- longer outage with a healthy majority: 2500 ms, up from 1400 ms: jepsen, lock under *"),
        (unchecked, 0, "- lost coverage: part jepsen: S1"),
        (violation(&["S1"]), 1, "- new failure: FAIL: jepsen, lock: combined (violated: S1)"),
        (violation(&["S1"]), 1, NOTHING),
        (violation(&["S2"]), 1, "- new failure: * (violated: S2)"),
    ] {
        prepare(&checkout, "lock.combined.", &[answer]);
        checkout.expect(code, &format!("{NIGHT} --previous out"));
        assert_line(&checkout.read("out/summary.md"), line);
    }
    checkout.script("path/docker", "false");
    assert_line(&checkout.expect(2, &format!("{NIGHT} --previous out")), "- lost coverage: part jepsen did not run");
}
