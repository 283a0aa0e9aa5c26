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
    assert_line(&checkout.read("summary"), "- new failure: INVALID: jepsen, lock: none *");
    checkout.expect(254, "GITHUB_STEP_SUMMARY=refused tools/ci nightly no-such-tier");
    checkout.expect(0, "test ! -s refused");
}

#[test]
fn only_the_archive_of_a_valid_sign_off_is_published() {
    let checkout = checkout();
    checkout.script("path/gh", "echo \"$*\" >>published");
    checkout.expect(2, "tools/signoff 1 jepsen --workload lock --nemesis none");
    checkout.expect(0, "mkdir target/artifacts && cp -r target/packages target/artifacts");
    let publish = "(cd target/artifacts/packages && sha256sum gossip* >SHA256SUMS) && \
                   GITHUB_SERVER_URL=server GITHUB_REPOSITORY=repository tools/ci publish v1";
    assert_line(&checkout.expect(1, publish), "ci: signoff-1.md is not valid");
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
    assert_line(&checkout.read("target/notes.md"), "*](server/repository/blob/v1/docs/verify/guarantees.md#*");
    checkout.expect(0, "echo rebuilt | tee -a target/artifacts/packages/gossip*");
    assert_line(&checkout.expect(1, publish), "ci: signoff-1.md is the sign-off of another archive");
    checkout.commit();
    assert_line(&checkout.expect(1, publish), "ci: signoff-1.md is the sign-off of another commit");
    assert_eq!(checkout.read("published").lines().count(), 1);
}
