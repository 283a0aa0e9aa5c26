//! Baselines, report formats, and the format of stored results.

use crate::sandbox::{RULES, Sandbox, token};
use serde_json::{Value, json};
use std::fs;

#[test]
fn a_baseline_does_not_hide_another_secret_at_the_same_position() {
    let sandbox = Sandbox::new();
    // These two tokens have the same length and entropy.
    sandbox.write("src/a", token(12));
    sandbox.scan("src", "--report-path ../baseline.json");
    sandbox.expect("src", "-b ../baseline.json", 0, &[]);
    sandbox.write("src/a", token(21));
    sandbox.expect("src", "-b ../baseline.json", 1, &["a:1"]);
    // Reports from gitleaks and earlier releases have only the entropy.
    sandbox
        .write("baseline.json", r#"[{"RuleID":"token","File":"a","StartLine":1,"Secret":"REDACTED","Entropy":3.5}]"#);
    sandbox.expect("src", "-b ../baseline.json", 1, &["a:1"]);
}

#[test]
fn a_baseline_does_not_hide_another_commit_or_repository() {
    let sandbox = Sandbox::new();
    sandbox.init("all/one");
    sandbox.init("all/two");
    let commit = sandbox.commit("all/one", ".env", token(1));
    sandbox.commit("all/one", ".env", token(2));
    sandbox.commit("all/two", ".env", token(3));
    sandbox.write(
        "baseline.json",
        json!([{"RuleID": "token", "File": ".env", "StartLine": 1, "Commit": commit}]).to_string(),
    );
    let outcome = sandbox.expect("all", "--history -b ../baseline.json", 1, &["one/.env:1", "two/.env:1"]);
    assert!(!outcome.stdout.contains(&commit));
    sandbox.write("all/.gitleaksignore", ".env:token:1");
    sandbox.expect("all", "--history", 1, &["one/.env:1", "one/.env:1", "two/.env:1"]);
}

#[test]
fn sarif_is_valid_for_any_rule_and_warns_at_the_limits_of_github() {
    let sandbox = Sandbox::new();
    sandbox.write("rules.toml", format!("{RULES}tags = ['security', 'a', 'a']\ndocumentation = 'ask the team'\n"));
    for (count, warns) in [(0, false), (5_000, false), (5_001, true)] {
        sandbox.write("src/a", (0..count).map(|number| token(number) + "\n").collect::<String>());
        let outcome = sandbox.scan("src", "--format sarif");
        let run = serde_json::from_str::<Value>(&outcome.stdout).expect("JSON")["runs"][0].take();
        assert_eq!(run["results"].as_array().map(Vec::len), Some(count as usize));
        assert_eq!(outcome.stderr.contains("GitHub"), warns, "{}", outcome.stderr);
        let rule = &run["tool"]["driver"]["rules"][0];
        assert!(
            count == 0 || (rule["properties"]["tags"] == json!(["security", "a"]) && rule["helpUri"].is_null()),
            "{rule}"
        );
    }
}

#[test]
fn html_keeps_names_as_text_and_hides_every_secret_on_a_line() {
    let sandbox = Sandbox::new();
    sandbox.write("src/<img src=x>&", format!("api_key = {} password=swordfish <b> {}", token(1), token(2)));
    sandbox.write("src/b.7z", b"7z\xbc\xaf\x27\x1c");
    for args in ["--format html", "--format html --results ../audit"] {
        let page = sandbox.scan("src", args).stdout;
        assert!(page.contains("&lt;img src=x&gt;&amp;:1:11<code>api_key = <mark>REDACTED</mark>"), "{page}");
        assert!(page.contains("<li>b.7z: the file is packed with 7z"), "{page}");
        assert!(["<img", "<b>", "tok_", "swordfish"].iter().all(|text| !page.contains(text)), "{page}");
    }
}

#[test]
fn results_of_another_engine_are_rescanned_and_a_newer_format_is_refused() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.commit("r", "a", token(1));
    let scan = |code, found: &[&str]| sandbox.expect("r", "--history --results ../audit --new", code, found).stderr;
    let edit = |pointer: &str, value: u32| {
        let mut state: Value =
            serde_json::from_slice(&fs::read(sandbox.path("audit/state.json")).expect("a file")).expect("JSON");
        *state.pointer_mut(pointer).expect(pointer) = value.into();
        sandbox.write("audit/state.json", state.to_string());
    };
    scan(1, &["a:1"]);
    assert!(scan(0, &[]).contains(" 0 B read"));
    edit("/finished/1/plan/engine", 1);
    assert!(!scan(0, &[]).contains(" 0 B read"));
    edit("/format", 99);
    assert!(scan(2, &[]).contains("the data has format 99"));
}

#[test]
fn secrets_are_removed_from_other_commits_and_from_warnings() {
    let sandbox = Sandbox::new();
    sandbox.write("rules.toml", "[[rules]]\nid = 'password'\nregex = 'password=(\\S+)'\n");
    sandbox.init("r");
    sandbox.commit("r", "a", "password=hunter-2");
    sandbox.commit("r", "b", "password=other");
    sandbox.git("r", "commit -q --amend -m 'replace hunter-2, not hunter-23'");
    sandbox.write("r/.gitleaksignore", "\npassword=hunter-2,\n");
    let outcome = sandbox.expect("r", "--history", 1, &["a:1", "b:1"]);
    assert_eq!(outcome.json_lines()[1]["Message"], "replace REDACTED, not hunter-23");
    assert!(
        outcome.stderr.contains("line 2 is not a fingerprint") && !outcome.stderr.contains("hunter"),
        "{outcome:?}"
    );
}
