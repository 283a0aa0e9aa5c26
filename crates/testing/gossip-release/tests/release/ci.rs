//! The steps of `tools/ci` that decide whether a job passes or a tag is published.

use crate::checkout::assert_line;
use crate::jepsen_stub::{checkout, pass, prepare, violation};

#[test]
fn a_night_keeps_its_exit_code_and_is_compared_with_the_last() {
    let checkout = checkout();
    prepare(&checkout, "lock.none.", &[pass(), violation(&["S1"])]);
    for code in [0, 1] {
        checkout.expect(code, "GITHUB_STEP_SUMMARY=summary tools/ci nightly jepsen --workload lock --nemesis none");
    }
    assert_line(&checkout.read("summary"), "- new failure: FAIL: jepsen, lock: none *");
    checkout.expect(254, "GITHUB_STEP_SUMMARY=refused tools/ci nightly no-such-part");
    assert!(checkout.read("refused").starts_with("The tests have no results (exit 254)."));
}

#[test]
fn only_the_archive_of_a_valid_sign_off_is_published() {
    let checkout = checkout();
    checkout.script("path/gh", "echo \"$*\" >>published");
    checkout.expect(2, "tools/signoff 1 jepsen --workload lock --nemesis none");
    checkout.expect(0, "mkdir target/artifacts && cp -r target/packages target/artifacts");
    let publish = "(cd target/artifacts/packages && sha256sum gossip* >SHA256SUMS) && \
                   GITHUB_SERVER_URL=server GITHUB_REPOSITORY=repository tools/ci publish v1";
    assert_line(&checkout.expect(1, publish), "ci: signoff-1.md did not pass");
    checkout.expect(0, "sed -i s/UNKNOWN/PASS/ target/signoff/1/signoff.json");
    assert_line(&checkout.expect(1, publish), "ci: signoff-1.md is the sign-off of another version");
    checkout.expect(0, r#"sed -i '/"version"/s/: ".*"/: "1"/' target/signoff/1/signoff.json"#);
    for other_package in [
        "touch gossip-unlisted.deb SHA256SUMS",
        "cp ../packages/gossip* . && echo untested | tee -a gossip* && sha256sum gossip* >SHA256SUMS",
    ] {
        checkout.expect(0, &format!("mkdir target/artifacts/second && cd $_ && {other_package}"));
        assert_line(&checkout.expect(1, publish), "ci: the packages differ from those in SHA256SUMS");
        checkout.expect(0, "rm -r target/artifacts/second");
    }
    checkout.expect(0, publish);
    assert_line(&checkout.read("target/notes.md"), "*](server/repository/blob/v1/docs/reference/test-coverage.md#*");
    checkout.expect(0, "echo rebuilt | tee -a target/artifacts/packages/gossip*");
    assert_line(&checkout.expect(1, publish), "ci: signoff-1.md is the sign-off of another archive");
    checkout.commit();
    assert_line(&checkout.expect(1, publish), "ci: signoff-1.md is the sign-off of another commit");
    assert_eq!(checkout.read("published").lines().count(), 1);
}

#[test]
fn a_failed_run_comes_first_in_the_summary_and_only_its_folder_is_uploaded() {
    let checkout = checkout();
    prepare(&checkout, "lock.none.", &[violation(&["S1"])]);
    checkout.expect(1, "tools/ci nightly jepsen --workload lock --nemesis none,combined");
    let start = checkout.expect(0, "head out/summary.md");
    assert_line(&start, "- FAIL: jepsen, lock: none (violated: S1)");
    assert_line(&start, "  - folder: `out/jepsen/lock-none-3-30`");
    assert_line(&start, "  - repeat it: `jepsen/gossip-rs/bin/run test --workload lock --nemesis none *`");

    let uploaded =
        checkout.expect(0, "tools/ci artifact && rm -r out && tar -xf target/results.tar.gz && ls out/jepsen");
    assert_eq!(uploaded, "lock-combined-5-30.log\nlock-none-3-30\nlock-none-3-30.log\n");
}

#[test]
fn a_later_attempt_of_a_sign_off_has_the_same_seed_and_says_so() {
    let checkout = checkout();
    let attempt = |number: u32| {
        let setup = "rm -rf target/signoff; sed -i 's/\"$@\"$/& compatibility/' tools/signoff";
        checkout.expect(2, &format!("{setup}; NIGHTLY_SEED= GITHUB_RUN_ATTEMPT={number} tools/ci signoff v1"));
        checkout.expect(0, "grep -E '^. (attempt|master seed)' signoff-1.md")
    };
    let first = attempt(1);
    assert_line(attempt(2).strip_suffix(&first).expect("the same seed"), "| attempt | **2; *");

    checkout.commit();
    assert_ne!(attempt(1), first);
}
