//! `make maelstrom` and its part, with the real script and the real report. A stub writes Maelstrom's files.

use crate::checkout::{Checkout, assert_line};

/// The run `echo` has this `:valid?`, and then runs `after`. Every other run ends without results.
fn checkout(valid: &str, after: &str) -> Checkout {
    let checkout = Checkout::new();
    let script = format!(
        "[[ $* == *'-w echo'* ]] || exit 255
        mkdir -p store/echo/1/node-logs && ln -s echo/1 store/latest && cd store/latest && touch node-logs/n0.log
        echo '{{:workload {{:valid? {valid}}}, :valid? {valid}}}' >results.edn
        printf '{{:time 1, :type :%s, :process 0, :f :echo}}\\n' invoke ok >history.edn
        {after}"
    );
    checkout.script("path/maelstrom", &script);
    // The script would wait two minutes for a node to pause.
    checkout.script("path/sleep", "true");
    checkout.expect(0, "sed -i 's/{1..120}/1/' tools/maelstrom");
    checkout
}

#[test]
#[ignore = "slow"]
fn each_verdict_reaches_the_exit_code_and_the_row() {
    for (valid, after, code, verdict) in [
        ("true", "exit 0", 0, "valid"),
        ("false", "exit 1", 1, "INVALID"),
        ("false", "exit 0", 1, "INVALID"),
        (":unknown", "exit 2", 2, "unknown"),
        ("true", "exit 255", 2, "unknown"),
    ] {
        let checkout = checkout(valid, after);
        checkout.expect(code, "tools/maelstrom echo");
        checkout.expect(if code == 0 { 0 } else { 2 }, "make maelstrom ARGS=echo");
        checkout.expect(if code == 1 { 1 } else { 2 }, "NIGHTLY_OUT=$PWD/out tools/nightly maelstrom");
        checkout.assert_row(&format!("maelstrom|echo|none|1|-|{verdict}|#|1 operations|*|make maelstrom ARGS=echo"));
        checkout.assert_row("maelstrom|kafka|-|-|-|unknown|#|-|no report; *");
    }
}

#[test]
fn a_run_without_results_does_not_reuse_the_previous_ones() {
    let checkout = checkout("true", "");
    checkout.expect(0, "tools/maelstrom echo");
    checkout.script("path/maelstrom", "exit 0");
    assert_line(&checkout.expect(255, "tools/maelstrom echo"), "without a report: echo");
    assert!(!checkout.path("store/maelstrom/echo/result.json").exists());
}

#[test]
fn a_run_whose_node_was_never_paused_is_unknown() {
    let checkout = checkout("true", "");
    checkout.expect(0, r#"sed -i 's/^echo|300|0|||/echo|300|0||pause|/' tools/maelstrom"#);
    assert_line(&checkout.expect(2, "tools/maelstrom echo"), "no node to pause");
    checkout.expect(2, "tools/nightly maelstrom");
    checkout.assert_row("maelstrom|echo|pause|1|-|unknown|*");
}

#[test]
fn an_interrupt_also_cancels_the_later_runs() {
    // Like the JVM, the stub handles the signal and exits normally.
    let checkout = checkout("true", "trap 'exit 130' INT; kill -INT 0; exit 1");
    checkout.expect(130, "setsid --wait env --default-signal=INT tools/maelstrom echo kafka");
    assert!(!checkout.path("store/maelstrom/kafka").exists());
}

#[test]
fn a_missing_maelstrom_is_unknown_if_the_part_was_named() {
    let checkout = Checkout::new();
    checkout.expect(2, "MAELSTROM=/missing tools/nightly maelstrom");
    checkout.assert_row("maelstrom|-|-|-|-|skipped|*");
}
