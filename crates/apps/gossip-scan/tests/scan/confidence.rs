//! Every report states each finding's confidence, and `--min-confidence` filters by it.

use crate::sandbox::{Sandbox, token};

const RULES: &str = "[[rules]]\nid = 'high'\nregex = 'tok_0{15}1'\n\
                     [[rules]]\nid = 'medium'\nassigned_to = 'walrus'\nregex = 'tok_\\d{16}'\n\
                     [[rules]]\nid = 'low'\nregex = 'tok_0{15}3'\nconfidence = 'low'\n";

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("rules.toml", RULES);
    sandbox.write("in/a", format!("{}\nWALRUS_KEY   = {}\n{}\n", token(1), token(2), token(3)));
    sandbox.write("low/a", token(3));
    sandbox
}

#[test]
fn every_format_has_the_confidence_and_its_reason() {
    let sandbox = sandbox();
    for format in ["text", "json", "jsonl", "sarif", "html", "sqlite", "postgres"] {
        let report = sandbox.scan("in", &format!(". --format {format}")).stdout;
        let reason = report.find("the name and the value").expect(format);
        assert!(report[reason - 40..reason].contains("medium"), "{format}: {report}");
    }
}

#[test]
fn min_confidence_filters_findings_and_the_exit_code() {
    let sandbox = sandbox();
    // The second scan reads the confidence from the stored results.
    sandbox.expect("in", ". --results ../results", 1, &["a:1", "a:2", "a:3"]);
    sandbox.expect("in", ". --results ../results --min-confidence medium", 1, &["a:1", "a:2"]);
    sandbox.expect("in", ". --min-confidence high", 1, &["a:1"]);
    let outcome = sandbox.expect("low", ". --min-confidence medium", 0, &[]);
    assert!(outcome.stderr.contains("0 found, 1 below --min-confidence"), "{outcome:?}");
    assert_eq!(sandbox.scan("in", ". --min-confidence certain").code, 2);
}

#[test]
fn a_wrong_checksum_lowers_the_confidence_but_keeps_the_finding() {
    let sandbox = Sandbox::new();
    sandbox.write("rules.toml", "[[rules]]\nid = 'a'\nregex = 'tok_\\w{36}'\nchecksum = 'crc32-base62'\n");
    sandbox.write("in/a", "tok_Teapot4Walrus7Piano2Gravy9Bisc3VASNT\ntok_Teapot4Walrus7Piano2Gravy9Bisc000000\n");
    let found = sandbox.expect("in", ".", 1, &["a:1", "a:2"]).json_lines();
    assert_eq!([&found[0]["Confidence"], &found[1]["Confidence"]], ["high", "medium"]);
}

#[test]
fn generic_rules_run_by_default_and_can_be_turned_off() {
    let sandbox = Sandbox::new();
    sandbox.write("in/.env", format!("DB_PASSWORD={}{}\n", "x8Kq2Vm7Zt", "4Rw9Lc3Hn6"));
    sandbox.expect("in", ". --rules builtin", 1, &[".env:1"]);
    sandbox.expect("in", ". --rules providers", 0, &[]);
    // A self-contained rules file gets no built-in rules.
    sandbox.expect("in", ".", 0, &[]);
    sandbox.write("rules.toml", "[extend]\nuseDefault = true\n");
    sandbox.expect("in", ".", 1, &[".env:1"]);
    sandbox.write("rules.toml", "[extend]\nuseDefault = true\ndisabledRules = ['generic-api-key']\n");
    sandbox.expect("in", ".", 0, &[]);
}
