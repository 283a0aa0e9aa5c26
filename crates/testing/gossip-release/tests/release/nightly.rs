//! The start of `tools/nightly`: its build, its archive and the folder of its results.

use crate::checkout::{Checkout, assert_line};

/// A checkout with the results of a valid run in `out`.
fn after_a_night() -> Checkout {
    let checkout = Checkout::new();
    checkout.script("target/release/gossip-bench", "true");
    checkout.expect(0, "tools/nightly soak");
    checkout
}

#[test]
fn help_announces_the_build_before_it_starts() {
    let checkout = Checkout::new();
    checkout.script("path/cargo", "echo compiling");
    for tool in ["nightly", "signoff", "jepsen-mutants"] {
        let output = checkout.expect(0, &format!("tools/{tool} --help"));
        assert!(output.starts_with(&format!("{tool}: building")), "{output}");
        assert_line(&output, "Usage: *");
    }
}

#[test]
fn a_reused_folder_loses_the_earlier_results_and_nothing_else() {
    let checkout = after_a_night();
    checkout.script("target/release/gossip-sim", "exit 1");
    checkout.script("target/client-sim/release/gossip-client-sim", "mkdir $GOSSIP_STORE; exit 1");
    checkout.expect(1, "tools/nightly simulation");
    for name in ["jepsen/lock-none-3-30/report.txt", "local-lock-none.log", "nightly.log", "test-notes.txt"] {
        checkout.write(&format!("out/{name}"), "");
    }

    checkout.expect(0, "tools/nightly soak --previous out");
    assert_eq!(
        checkout.expect(0, "echo out/* | sed s,out/,,g"),
        "environment.tsv nightly.log passed-folders.txt rows.tsv soak.log steps.tsv summary.md test-notes.txt\n"
    );
}

#[test]
fn a_failed_build_leaves_no_earlier_summary() {
    let checkout = after_a_night();
    checkout.script("tools/dist", "false");
    checkout.expect(255, "tools/nightly local");
    assert_eq!(checkout.expect(0, "ls out"), "");
}

#[test]
fn nothing_is_removed_from_the_checkout_or_a_folder_without_results() {
    let checkout = after_a_night();
    checkout.write("jepsen/source", "");
    checkout.write("other/jepsen/source", "");
    checkout.expect(0, "NIGHTLY_OUT=other tools/nightly soak");
    checkout.expect(0, "cp out/rows.tsv . && NIGHTLY_OUT=. tools/nightly soak");
    checkout.expect(0, "ls jepsen/source other/jepsen/source");
}

#[test]
fn a_missing_archive_is_a_bad_argument() {
    let checkout = after_a_night();
    for command in ["tools/nightly local", "tools/signoff 1 jepsen"] {
        let output = checkout.expect(254, &format!("NIGHTLY_ARCHIVE=missing.tar.gz {command}"));
        assert_line(&output, "gossip-release: NIGHTLY_ARCHIVE=missing.tar.gz: no such file");
    }
    checkout.assert_row("soak|soak|*|valid|*");
}
