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
fn unreadable_files_and_empty_sources_are_not_clean() {
    let sandbox = Sandbox::new();
    sandbox.write("src/b.7z", b"7z\xbc\xaf\x27\x1c");
    assert!(sandbox.expect("src", "", 2, &[]).stderr.contains("--exclude"));
    std::fs::create_dir_all(sandbox.path("mount/empty")).expect("a folder");
    assert!(sandbox.expect("", "tmp mount", 2, &[]).stderr.contains("mount: nothing was scanned"));
    sandbox.init("new");
    sandbox.write("only-report/report.json", "[]");
    for args in
        ["src --exclude '*'", "mount --results audit", "-", "--history new", "only-report -r only-report/report.json"]
    {
        assert!(sandbox.expect("", args, 2, &[]).stderr.contains("nothing was scanned"), "{args}");
    }
    sandbox.expect("new", "--staged", 0, &[]);
    sandbox.expect("", "tmp/.keep", 0, &[]);
    assert!(!sandbox.expect("", "tmp", 0, &[]).stderr.contains("warning"));
}

#[test]
fn the_printed_fingerprints_work_for_any_file_name() {
    let sandbox = Sandbox::new();
    for name in ["#notes#", " a", "a\\b", "a\nb", "a\tb", "c:d", "é"] {
        sandbox.write(&format!("src/{name}"), token(1));
    }
    let report = sandbox.scan("src", "").stdout;
    for label in ["  fingerprint: ", "stable fingerprint: "] {
        let lines: Vec<_> = report.lines().filter_map(|line| Some(line.split_once(label)?.1)).collect();
        assert_eq!(lines.len(), 7, "{report}");
        sandbox.write("src/.gitleaksignore", format!("# see host:port:80\n{}", lines.join("\n")));
        assert!(!sandbox.expect("src", "", 0, &[]).stderr.contains("warning"));
    }
    sandbox.write("src/.gitleaksignore", "#plain:token:1\n# plain:token:1\n");
    sandbox.write("src/plain", token(1));
    sandbox.expect("src", "plain", 1, &["plain:1"]);
}

#[test]
fn staged_in_a_subfolder_scans_the_whole_commit() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.write("r/a", token(1));
    sandbox.write("r/sub/deep/a", token(2));
    sandbox.git("r", "add .");
    assert!(!sandbox.expect("r/sub/deep", "--staged", 1, &["a:1", "sub/deep/a:1"]).stderr.contains("warning"));
    sandbox.expect("r/sub", "--staged .", 1, &["deep/a:1"]);
    // Git passes its index to a hook as a relative path.
    let hooked = sandbox.command("r/sub", "--staged").env("GIT_INDEX_FILE", ".git/index").output().expect("it runs");
    assert_eq!(hooked.status.code(), Some(1));

    // A subfolder's list and baseline stay relative to it.
    sandbox.scan("r/sub", ". --report-path ../../baseline.json");
    sandbox.expect("r/sub", "--staged --baseline ../../baseline.json", 1, &["a:1"]);
    sandbox.write("r/sub/deep/.gitleaksignore", "a:token:1");
    sandbox.expect("r/sub/deep", "--staged", 1, &["a:1"]);

    // The top folder's list applies to every scan of the repository.
    sandbox.write("r/.gitleaksignore", "sub/deep/a:token:1");
    sandbox.expect("r/sub", "--staged", 1, &["a:1"]);
    sandbox.expect("r/sub", "--staged .", 0, &[]);
    sandbox.git("r", "commit -q -m add");
    sandbox.expect("r/sub", "--history", 0, &[]);
    sandbox.write("r/.gitleaksignore", "deep/a:token:1");
    sandbox.expect("r/sub", "--history", 1, &["deep/a:1"]);
}

#[test]
fn a_comment_before_a_name_applies_to_a_value_on_the_next_line() {
    let sandbox = Sandbox::new();
    let value = ["x8Kq2Vm7Zt4R", "w9Lc3Hn6"].concat();
    sandbox.write("src/a.yaml", format!("# gitleaks:allow\npassword: >-\n  {value}\napi_key: >-\n  {value}\n"));
    sandbox.expect("src", "--rules builtin", 1, &["a.yaml:4"]);
}
