//! Content that is easy to overlook is scanned, or reported as skipped.

use crate::sandbox::{Sandbox, token};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::io::Write;

#[test]
fn packed_data_in_base64_is_opened() {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    write!(packed, "{}{}", "some text\n".repeat(20), token(1)).expect("memory");
    let encoded = BASE64_STANDARD.encode(packed.finish().expect("memory"));
    let sandbox = Sandbox::new();
    sandbox.write("src/once", format!("user_data = \"{encoded}\""));
    sandbox.write("src/twice", format!("release: {}", BASE64_STANDARD.encode(&encoded)));
    sandbox.write("src/wrapped", format!("{}\n{}\n", &encoded[..40], &encoded[40..]));
    let findings = sandbox.scan("src", "--format jsonl").json_lines();
    assert_eq!(findings.iter().map(|found| &found["File"]).collect::<Vec<_>>(), ["once", "twice", "wrapped"]);
}

#[test]
fn ascii_after_utf16_is_scanned() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let sandbox = Sandbox::new();
    sandbox.write("src/a", [utf16("\u{feff}A=1\r\n"), format!("B={}\r\n", token(1)).into()].concat());
    sandbox.write("src/b", [utf16("\u{feff}A=1\r\n"), "B=23\n".into(), utf16(&format!("C={}\r\n", token(1)))].concat());
    sandbox.expect("src", "", 1, &["a:2", "b:2"]);
}

#[test]
fn an_allow_comment_ends_at_a_carriage_return() {
    let sandbox = Sandbox::new();
    sandbox.write("src/a", format!("{} gitleaks:allow\r{}\r", token(1), token(2)));
    sandbox.write("src/b", format!("{} gitleaks:allow\r\n", token(1)));
    sandbox.expect("src", "", 1, &["a:2"]);
}

#[test]
fn a_bare_repository_is_not_clean_without_its_history() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.commit("r", "a", token(1));
    sandbox.git("", "clone -q --bare r bare");
    assert!(sandbox.expect("", "bare", 2, &[]).stderr.contains("--history"));
    sandbox.write("gitconfig", "[safe]\nbareRepository = explicit\n");
    let url = sandbox.url("bare");
    sandbox.expect("", &format!("--history {url}"), 1, &[&format!("{url}/a:1")]);
}

#[test]
fn changed_submodules_and_partial_scans_cause_a_warning() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    let commit = sandbox.commit("r", "folder/a", "text");
    assert!(sandbox.expect("r/folder", "--history", 0, &[]).stderr.contains("not the rest of its repository"));
    sandbox.git("r", &format!("update-index --add --cacheinfo 160000,{commit},library"));
    assert!(sandbox.expect("r", "--staged", 0, &[]).stderr.contains("library: this submodule changed"));
    sandbox.git("r", "commit -q -m change");
    assert!(sandbox.expect("r", "--range HEAD~..HEAD", 0, &[]).stderr.contains("library: this submodule changed"));
    assert!(!sandbox.expect("r", "--staged", 0, &[]).stderr.contains("warning"));
}

#[test]
fn findings_stay_new_until_a_report_is_written() {
    let sandbox = Sandbox::new();
    sandbox.write("src/old", token(1));
    sandbox.expect("", "src --results audit --new", 1, &["src/old:1"]);
    sandbox.write("src/new", token(2));
    for _ in 0..2 {
        // Writing the report fails, because its path is a folder.
        sandbox.expect("", "src --results audit --new --report-path tmp", 2, &[]);
    }
    sandbox.expect("", "src --results audit --new", 1, &["src/new:1"]);
    sandbox.expect("", "src --results audit --new", 0, &[]);
}

#[test]
fn a_report_never_replaces_an_input() {
    let sandbox = Sandbox::new();
    sandbox.write("a", token(1));
    sandbox.expect("", "a --report-path ./a", 2, &[]);
    sandbox.expect("", "a", 1, &["a:1"]);
}
