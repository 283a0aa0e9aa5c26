//! The script of the GitHub Action.

use crate::sandbox::{Outcome, RULES, Sandbox, token};
use std::fs;

const NO_COMMIT: &str = "0000000000000000000000000000000000000000";

fn push(sandbox: &Sandbox, branch: &str, before: &str, after: &str) -> (Outcome, Option<String>) {
    run(sandbox, "push", branch, before, after)
}

/// The outcome, and the report if the action would upload it.
fn run(sandbox: &Sandbox, event: &str, branch: &str, before: &str, after: &str) -> (Outcome, Option<String>) {
    run_with(sandbox, event, branch, before, after, &[("SCAN_RULES", "rules.toml")])
}

fn run_with(
    sandbox: &Sandbox,
    event: &str,
    branch: &str,
    before: &str,
    after: &str,
    inputs: &[(&str, &str)],
) -> (Outcome, Option<String>) {
    sandbox.git("r", &format!("update-ref refs/remotes/origin/{branch} {after}"));
    sandbox.write("outputs", "");
    let mut script = sandbox.program(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../packaging/action-scan"), "");
    script.env("GITHUB_OUTPUT", sandbox.path("outputs")).env("GITHUB_REF", format!("refs/heads/{branch}")).envs([
        ("GITHUB_EVENT_NAME", event),
        ("SCAN_PROGRAM", env!("CARGO_BIN_EXE_gossip-scan")),
        ("SCAN_PATH", "r"),
        ("SCAN_RANGE", ""),
        ("SCAN_RULES", ""),
        ("SCAN_BASE", before),
        ("SCAN_HEAD", after),
        ("SCAN_DEFAULT_BRANCH", "main"),
        ("SCAN_REPORT", "report.sarif"),
    ]);
    script.env_remove("GITLEAKS_CONFIG").envs(inputs.iter().copied());
    let outcome = script.output().expect("it runs").into();
    let read = |name| fs::read_to_string(sandbox.path(name)).expect("a file");
    (outcome, read("outputs").contains("complete=true").then(|| read("report.sarif")))
}

#[test]
fn a_push_is_judged_by_its_new_commits_and_keeps_earlier_alerts() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    let first = sandbox.commit("r", "old", token(1));
    assert_eq!(push(&sandbox, "main", NO_COMMIT, &first).0.code, 1);
    let second = sandbox.commit("r", "a", "text");
    for (branch, before) in [("topic", NO_COMMIT), ("topic", &"1".repeat(40)), ("main", &first)] {
        let (outcome, report) = push(&sandbox, branch, before, &second);
        assert_eq!(outcome.code, 0, "{outcome:?}");
        assert!(report.expect("an upload").contains(r#""uri":"old""#));
    }
    assert_eq!(push(&sandbox, "other", NO_COMMIT, &sandbox.commit("r", "new", token(2))).0.code, 1);
}

#[test]
fn an_incomplete_scan_lists_its_findings_and_uploads_nothing() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.write("r/b.7z", b"7z\xbc\xaf\x27\x1c");
    let (outcome, report) = push(&sandbox, "main", NO_COMMIT, &sandbox.commit("r", "prod.env", token(1)));
    assert!(outcome.code == 2 && outcome.stdout.contains("prod.env:1") && report.is_none(), "{outcome:?}");
}

#[test]
fn a_pull_request_does_not_replace_the_alerts_of_its_base_branch() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    let (base, head) = (sandbox.commit("r", "a", "text"), sandbox.commit("r", "new", token(1)));
    for (event, is_uploaded) in [("pull_request", true), ("pull_request_target", false)] {
        let (outcome, report) = run(&sandbox, event, "main", &base, &head);
        assert_eq!((outcome.code, report.is_some()), (1, is_uploaded), "{outcome:?}");
    }
}

#[test]
fn a_pull_request_is_judged_by_the_settings_of_its_base_commit() {
    const OTHER_RULES: &str = "[[rules]]\nid = 'other'\nregex = 'other_[a-z]{30}'\n";
    const BASELINE: &str = r#"[{"RuleID": "token", "File": "new", "StartLine": 1}]"#;
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.write("r/.gitleaks.toml", "[extend]\npath = 'ci/rules.toml'\n");
    sandbox.write("r/ci/rules.toml", RULES);
    sandbox.write("r/ci/baseline.json", "[]");
    sandbox.write("r/.gitleaksignore", "accepted:token:1");
    let base = sandbox.commit("r", ".gitattributes", ".gitleaks* export-ignore");
    let code = |head: &str, input| run_with(&sandbox, "pull_request", "topic", &base, head, &[input]).0.code;
    assert_eq!(code(&sandbox.commit("r", "accepted", token(1)), ("SCAN_RANGE", "")), 0);

    let leak = sandbox.commit("r", "new", token(2));
    for (file, content, input, expected) in [
        (".gitleaks.toml", OTHER_RULES, ("SCAN_RULES", ""), 1),
        (".gitleaksignore", "new:token:1", ("SCAN_RANGE", "HEAD~2..HEAD"), 1),
        ("ci/rules.toml", OTHER_RULES, ("SCAN_RULES", ""), 1),
        ("ci/rules.toml", OTHER_RULES, ("SCAN_RULES", "r/ci/rules.toml"), 1),
        ("ci/baseline.json", BASELINE, ("SCAN_BASELINE", "r/ci/baseline.json"), 1),
        ("added.json", BASELINE, ("SCAN_BASELINE", "r/added.json"), 2),
    ] {
        sandbox.git("r", &format!("reset -q --hard {leak}"));
        assert_eq!(code(&sandbox.commit("r", file, content), input), expected, "{file} with {input:?}");
    }
    // An earlier step of the workflow wrote this file.
    sandbox.write("r/downloaded.json", BASELINE);
    assert_eq!(code(&leak, ("SCAN_BASELINE", "r/downloaded.json")), 0);
}
