//! A blocked commit says what to do, and doing it works.

use crate::sandbox::{Sandbox, token};

#[test]
fn a_stable_fingerprint_follows_its_secret_to_other_lines_and_commits() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.write("r/a", format!("SHOP_TOKEN={}\n", token(12)));
    sandbox.git("r", "add a");
    let blocked = sandbox.scan("r", "--staged");
    assert!(blocked.stdout.contains("name: SHOP_TOKEN\n      fingerprint: a:token:1\n"), "{blocked:?}");
    assert!(blocked.stderr.contains(".gitleaksignore") && !blocked.stdout.contains("tok_"), "{blocked:?}");
    let (_, stable) = blocked.stdout.split_once("stable fingerprint: ").expect("a fingerprint");
    sandbox.write("r/.gitleaksignore", stable);
    sandbox.expect("r", "--staged", 0, &[]);
    sandbox.commit("r", "a", format!("{}\n\n{}\n", token(21), token(12)));
    sandbox.expect("r", "--history", 1, &["a:1"]);
    sandbox.expect("r", "", 1, &["a:1"]);
}

#[test]
fn only_a_comment_on_its_own_line_applies_to_the_next_line() {
    let sandbox = Sandbox::new();
    let [a, b, c, d] = [1, 2, 3, 4].map(token);
    sandbox.write("src/a", format!("  # gitleaks:allow a fixture\r\n{a}\r\n{b}\r\n# {c} gitleaks:allow\r\n{d}\r\n"));
    sandbox.expect("src", "", 1, &["a:3", "a:5"]);
    sandbox.expect("src", "--ignore-gitleaks-allow", 1, &["a:2", "a:3", "a:4", "a:5"]);
}

#[test]
fn unreadable_files_and_empty_folders_are_explained() {
    let sandbox = Sandbox::new();
    sandbox.write("src/b.7z", b"7z\xbc\xaf\x27\x1c");
    assert!(sandbox.expect("src", "", 2, &[]).stderr.contains("--exclude"));
    std::fs::create_dir_all(sandbox.path("mount/empty")).expect("a folder");
    assert!(sandbox.expect("", "tmp mount", 0, &[]).stderr.contains("mount: nothing was scanned"));
    assert!(!sandbox.expect("", "tmp", 0, &[]).stderr.contains("warning"));
}
