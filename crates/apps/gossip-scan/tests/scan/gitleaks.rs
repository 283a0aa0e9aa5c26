//! Files and flags that were written for gitleaks keep their effect.

use crate::sandbox::{Outcome, RULES, Sandbox, token};
use gossip_scan::rules::Rules;

/// An example that a built-in rule finds.
fn example(id: &str) -> String {
    Rules::builtin(false).expect("valid rules").iter().find(|rule| rule.id == id).expect(id).examples[0].clone()
}

#[test]
fn gitleaks_rule_ids_work_in_every_file() {
    let sandbox = Sandbox::new();
    // Without its name, the token is not found by `generic-secret` when its own rule is off.
    sandbox.write("src/a.env", example("github-personal-access-token").replace("GITHUB_TOKEN=", ""));
    let code = |file: &str, content: &str, args: &str| {
        sandbox.write(file, content);
        let outcome = sandbox.scan_with_own_rules("src", args);
        std::fs::remove_file(sandbox.path(file)).expect("a file");
        assert!(!outcome.stderr.contains("warning"), "{outcome:?}");
        outcome.code
    };
    assert_eq!(code("src/.gitleaksignore", "a.env:gitlab-pat:1", ""), 1);
    assert_eq!(code("src/.gitleaksignore", "a.env:github-pat:1", ""), 0);
    assert_eq!(code("old.json", r#"[{"RuleID":"github-pat","File":"a.env","StartLine":1}]"#, "-b ../old.json"), 0);
    for config in [
        "disabledRules = ['github-pat']",
        "[[rules]]\nid = 'github-pat'\n[[rules.allowlists]]\npaths = ['a.env']",
        "[[allowlists]]\ntargetRules = ['github-pat']\npaths = ['a.env']",
    ] {
        assert_eq!(code("src/.gitleaks.toml", &format!("[extend]\nuseDefault = true\n{config}"), ""), 0, "{config}");
    }
}

/// The file lists the rule ids in the default configuration of gitleaks 8.30.
#[test]
fn use_default_has_a_rule_for_every_gitleaks_id() {
    let rules = Rules::parse("rules", "[extend]\nuseDefault = true").expect("valid rules");
    let infos = rules.infos();
    let ids: Vec<&str> = include_str!("gitleaks-ids.txt").lines().collect();
    let unknown: Vec<_> = ids.iter().filter(|id| !infos.iter().any(|rule| rule.ids().any(|own| own == **id))).collect();
    assert_eq!((ids.len(), unknown), (222, Vec::new()));
}

#[test]
fn identifiers_are_reported_with_use_default_but_not_by_default() {
    let sandbox = Sandbox::new();
    sandbox.write("src/a.env", "DISCORD_CLIENT_ID=314159265358979323\n");
    assert_eq!(sandbox.scan_with_own_rules("src", "").code, 0);
    sandbox.write("rules.toml", "[extend]\nuseDefault = true");
    sandbox.expect("src", "", 1, &["a.env:1"]);
}

#[test]
fn disabling_an_alias_keeps_the_other_secrets_of_its_rule() {
    let sandbox = Sandbox::new();
    sandbox.write("rules.toml", "[extend]\nuseDefault = true\ndisabledRules = ['digitalocean-pat']");
    let digits = "0123456789abcdef".repeat(4);
    sandbox.write("src/a", format!("dop_v1_{digits}\ndoo_v1_{digits}\n"));
    sandbox.expect("src", "", 1, &["a:2"]);
}

#[test]
fn unknown_ids_and_keys_are_reported_once() {
    let sandbox = Sandbox::new();
    let rule = |number| {
        format!(
            "[[rules]]\nid = 'r{number}'\nregex = 'x'\nfilter = 'y'\n[[rules.allowlists]]\nstopwords = ['z']\nnovel = 1\n"
        )
    };
    let rules: String = (0..50).map(rule).collect();
    sandbox.write(
        "rules.toml",
        format!("[extend]\nuseDefault = true\nurl = 'u'\ndisabledRules = ['gone', 'lost']\n{rules}"),
    );
    sandbox.write("src/.gitleaksignore", "a:absent:1\nb:absent:2\n");
    let outcome = sandbox.scan("src", "");
    for name in ["\"filter\"", "\"novel\"", "\"url\"", "gone, lost", "absent"] {
        assert_eq!(outcome.stderr.matches(name).count(), 1, "{name}: {outcome:?}");
    }
    assert_eq!(outcome.stderr.matches("warning").count(), 5, "{outcome:?}");
}

#[test]
fn rule_paths_match_with_or_without_the_scanned_folder() {
    let sandbox = Sandbox::new();
    sandbox.write("src/a.conf", token(1));
    sandbox.write("src/tests/b.conf", token(2));
    for (config, expected) in [
        ("path = '^src/a'", &["src/a.conf:1"][..]),
        ("path = '^a'", &["src/a.conf:1"]),
        ("[allowlist]\npaths = ['^src/tests/']", &["src/a.conf:1"]),
        ("[allowlist]\npaths = ['^tests/']", &["src/a.conf:1"]),
        // An allowlist never excludes the scan root itself.
        ("[allowlist]\npaths = ['src']", &["src/a.conf:1", "src/tests/b.conf:1"]),
    ] {
        sandbox.write("rules.toml", format!("{RULES}{config}"));
        sandbox.expect("", "src", 1, expected);
    }
}

#[test]
fn gitleaks_flags_and_variables_are_accepted() {
    let sandbox = Sandbox::new();
    sandbox.write("src/a", token(1));
    let mut command = sandbox.command("src", "--redact --report-path out.json --exit-code 7");
    let outcome = Outcome::from(
        command.env_remove("GITLEAKS_CONFIG").env("GITLEAKS_CONFIG_TOML", RULES).output().expect("it runs"),
    );
    assert_eq!((outcome.code, outcome.stdout.as_str()), (7, ""), "{outcome:?}");
    let report: serde_json::Value =
        serde_json::from_slice(&std::fs::read(sandbox.path("src/out.json")).expect("a report")).expect("JSON");
    assert_eq!(report[0]["Secret"], "REDACTED");
    let outcome = sandbox.scan("src", "--redact=50 --report-path - --report-format sarif --exit-code 0");
    assert!(outcome.code == 0 && outcome.stdout.contains("\"ruleId\":\"token\""), "{outcome:?}");
    assert_eq!(sandbox.scan("src", "--report-path no/such/folder.json").code, 2);
    sandbox.write("src/b.7z", b"7z\xbc\xaf\x27\x1c");
    assert_eq!(sandbox.scan("src", "--exit-code 0").code, 2);
}

#[test]
fn a_gitleaks_baseline_matches_although_its_secret_is_longer() {
    let sandbox = Sandbox::new();
    let body = |step: usize| -> String {
        let letter = |index: usize| char::from(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJK"[index * step % 37]);
        (0..1_600).map(|index| if index % 65 == 64 { '\n' } else { letter(index) }).collect()
    };
    let key = |step| format!("{0}BEGIN RSA PRIVATE KEY{0}\n{1}\n{0}END RSA PRIVATE KEY{0}", "-----", body(step));
    sandbox.init("r");
    let commit = sandbox.commit("r", "key", key(1));
    let code = |secret: &str, commit: &str, args: &str| {
        let entry = serde_json::json!([
            {"RuleID": "private-key", "File": "key", "StartLine": 1, "Secret": secret, "Commit": commit, "Entropy": 6.1}
        ]);
        sandbox.write("old.json", entry.to_string());
        sandbox.scan_with_own_rules("r", &format!("-b ../old.json {args}")).code
    };
    assert_eq!([code(&key(1), "", ""), code(&key(2), "", "")], [0, 1]);
    assert_eq!([code("REDACTED", &commit, "--history"), code("REDACTED", &"0".repeat(40), "--history")], [0, 1]);
}

#[test]
fn unsupported_commands_and_formats_are_explained() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.commit("r", "a", "text");
    for (args, hint) in [("git .", "--history"), ("-r ../out.csv", "--format"), ("--log-opts=--typo", "--log-opts")] {
        let outcome = sandbox.scan("r", args);
        assert!(outcome.code == 2 && outcome.stderr.contains(hint), "{outcome:?}");
    }
}
