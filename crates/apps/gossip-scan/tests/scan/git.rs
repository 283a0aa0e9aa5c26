//! Git as a source: everything in a repository is either scanned or reported as unscanned.

use crate::sandbox::{RULES, Sandbox, token};
use std::fs;
use std::os::unix::fs::PermissionsExt;

/// A sandbox with the repository `r`, which has one clean commit.
fn repository() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.commit("r", "README", "hello\n");
    sandbox
}

fn long_file(last_line: &str) -> String {
    (1..=50).map(|number| format!("line {number}\n")).chain([format!("{last_line}\n")]).collect()
}

fn install_hook(sandbox: &Sandbox, path: &str, script: &str) {
    sandbox.write(path, format!("#!/bin/sh\nscan='{}'\n{script}\n", env!("CARGO_BIN_EXE_gossip-scan")));
    fs::set_permissions(sandbox.path(path), fs::Permissions::from_mode(0o755)).expect("a file");
}

#[test]
fn a_file_that_leaves_an_allowed_or_excluded_path_is_reported() {
    let sandbox = repository();
    sandbox.write("rules.toml", format!("{RULES}[allowlist]\npaths = ['^tests/']\n"));
    sandbox.write("r/vendor/b.env", token(2));
    sandbox.commit("r", "tests/a.env", token(1));
    sandbox.expect("r", "--history -x vendor/", 0, &[]);
    sandbox.git("r", "mv vendor/b.env moved.env");
    sandbox.commit("r", "copy.env", token(1));
    sandbox.expect("r", "--history -x vendor/", 1, &["copy.env:1", "moved.env:1"]);
}

#[test]
fn an_allowed_commit_does_not_hide_the_same_file_in_another_commit() {
    let sandbox = repository();
    let allowed = sandbox.commit("r", "a.env", token(1));
    sandbox.write("rules.toml", format!("{RULES}[allowlist]\ncommits = ['{allowed}']\n"));
    sandbox.commit("r", "a.env", format!("{}\nedited", token(1)));
    sandbox.commit("r", "a.env", "removed");
    sandbox.expect("r", "--history -j 1", 0, &[]);
    let again = sandbox.commit("r", "a.env", token(1));
    assert_eq!(sandbox.expect("r", "--history -j 1", 1, &["a.env:1"]).json_lines()[0]["Commit"], again);
}

#[test]
fn small_edits_to_a_large_file_are_scanned_with_their_context() {
    let sandbox = repository();
    let mut lines: Vec<String> = (0..100_000).map(|number| format!("line {number}\n")).collect();
    let mut edit = |index: usize, line: String| {
        lines[index] = line + "\n";
        sandbox.commit("r", "large", lines.concat());
    };
    edit(0, token(1));
    edit(50_000, format!("{} gitleaks:allow", token(2)));
    let outcome = sandbox.expect("r", "--range HEAD~..HEAD", 0, &[]);
    assert!(outcome.stderr.contains("1.04 MiB read"), "{outcome:?}");
    edit(50_000, token(2));
    sandbox.expect("r", "--range HEAD~..HEAD", 1, &["large:50001"]);
    edit(50_001, "near a secret".into());
    edit(99_999, token(1));
    sandbox.expect("r", "--history", 1, &["large:1", "large:50001", "large:100000"]);
}

#[test]
fn a_renamed_secret_is_blamed_on_the_commit_that_added_it() {
    let sandbox = repository();
    let first = sandbox.commit("r", "old.py", long_file(&token(1)));
    sandbox.git("r", "mv old.py new.py");
    sandbox.commit("r", "new.py", long_file(&token(1)) + "edited\n");
    sandbox.commit("r", "new.py", long_file(&token(1)));
    assert_eq!(sandbox.expect("r", "--history", 1, &["old.py:51"]).json_lines()[0]["Commit"], first);
    sandbox.write("r/.gitleaksignore", format!("{first}:old.py:token:51"));
    sandbox.expect("r", "--history", 0, &[]);
}

#[test]
fn stashes_messages_and_other_refs_are_scanned_whatever_the_configuration() {
    let sandbox = repository();
    sandbox.write("r/untracked.env", token(1));
    sandbox.git("r", "stash -q -u");
    sandbox.write("r/README", "newer stash");
    sandbox.git("r", "stash -q");
    sandbox.git("r", &format!("commit -q --allow-empty -m 'use {} now'", token(2)));
    sandbox.git("r", &format!("tag -a v1 -m release -m {}", token(3)));
    let blob = sandbox.try_git("r", "hash-object -w --stdin", token(4).as_bytes()).stdout.trim().to_owned();
    sandbox.git("r", &format!("tag key {blob}"));
    let replaced = sandbox.commit("r", "replaced.env", token(5));
    sandbox.git("r", &format!("replace {replaced} HEAD~1"));
    sandbox.git("r", "worktree add -q --detach ../w v1");
    sandbox.commit("w", "detached.env", token(6));
    sandbox.write("r/.git/info/attributes", "* -diff\n");
    sandbox.write(
        "gitconfig",
        "[log]\nshowSignature=true\nshowRoot=false\n[color]\nui=always\n[i18n]\nlogOutputEncoding=UTF-16\n",
    );
    let blob = format!("(blob {blob}):1");
    let all = [&blob, "(commit message):1", "(tag message):3", "detached.env:1", "replaced.env:1", "untracked.env:1"];
    let outcome = sandbox.expect("r", "--history --results ../audit", 1, &all);
    assert!(outcome.stdout.contains("use REDACTED") && !outcome.stdout.contains("tok_"), "{outcome:?}");
    for page in fs::read_dir(sandbox.path("audit/pages")).expect("pages") {
        let page = flate2::read::GzDecoder::new(fs::File::open(page.expect("a page").path()).expect("a page"));
        assert!(!std::io::read_to_string(page).expect("text").contains("tok_"));
    }
}

#[test]
fn nested_repositories_and_submodules_are_scanned_or_named() {
    let sandbox = repository();
    sandbox.commit("r", ".gitignore", "/src\n");
    sandbox.init("r/src/shop");
    sandbox.commit("r/src/shop", "a.env", token(1));
    sandbox.expect("", "--history r/src", 1, &["r/src/shop/a.env:1"]);
    sandbox.git("r", &format!("-c protocol.file.allow=always submodule -q add {} lib/shop", sandbox.url("r/src/shop")));
    sandbox.commit("r", "README", "with a submodule");
    sandbox.expect("r", "--history -x src", 1, &["lib/shop/a.env:1"]);
    sandbox.git("", "clone -q r clone");
    assert!(
        sandbox.expect("clone", "--history", 2, &[]).stderr.contains("lib/shop/: this submodule is not checked out")
    );
    sandbox.expect("clone", "--history -x lib/shop", 0, &[]);
    sandbox.write("r/src/shop/.git/HEAD", "damaged");
    assert!(
        sandbox.expect("r", "--history -x lib", 2, &[]).stderr.contains("src/shop/: git cannot read the repository")
    );
}

#[test]
fn each_repository_uses_its_own_rules() {
    let sandbox = Sandbox::new();
    for name in ["all/one", "all/two"] {
        sandbox.init(name);
        sandbox.commit(name, "a.conf", "acme_12345678");
    }
    sandbox.write("all/one/base.toml", "[[rules]]\nid = 'acme'\ndescription = 'Acme key'\nregex = 'acme_[0-9]{8}'\n");
    sandbox.commit("all/one", ".gitleaks.toml", "[extend]\npath = 'base.toml'\n");
    for source in ["all".to_owned(), sandbox.url("all/one")] {
        let outcome = sandbox.scan_with_own_rules("", &format!("--history {source}"));
        assert!(outcome.code == 1 && outcome.stdout.starts_with("acme\n  Acme key\n"), "{outcome:?}");
    }
    sandbox.expect("", "--history all", 0, &[]);
    sandbox.write("all/two/.gitleaks.toml", "not TOML");
    let outcome = sandbox.scan_with_own_rules("", "--history all");
    assert!(outcome.code == 2 && outcome.stderr.contains("all/two/: cannot load its rules"), "{outcome:?}");
}

#[test]
fn absent_history_and_content_are_named() {
    let sandbox = repository();
    sandbox.commit("r", "a.env", "old");
    sandbox.commit("r", "a.env", token(1));
    sandbox.commit("r", "b.env", token(2));
    sandbox.git("r", "config uploadpack.allowFilter true");
    let url = sandbox.url("r");
    sandbox.git("", &format!("clone -q --depth 2 {url} shallow"));
    assert!(sandbox.expect("shallow", "--history", 2, &["a.env:1", "b.env:1"]).stderr.contains("shallow clone"));
    sandbox.expect("shallow", "--range HEAD~1..HEAD", 1, &["b.env:1"]);
    sandbox.git("shallow", "fetch -q --depth 1");
    sandbox.expect("shallow", "--range HEAD", 2, &["a.env:1", "b.env:1"]);
    for (filter, folder) in [("blob:none", "blobless"), ("tree:0", "treeless")] {
        sandbox.git("", &format!("clone -q --filter={filter} {url} {folder}"));
        let outcome = sandbox.expect(folder, "--history", 2, &["a.env:1", "b.env:1"]);
        assert!(outcome.stderr.contains("is not in this clone"), "{outcome:?}");
    }
    let oid = "ab".repeat(32);
    sandbox.commit("r", "big", format!("version https://git-lfs.github.com/spec/v1\noid sha256:{oid}\nsize 20\n"));
    assert!(sandbox.expect("r", "--range HEAD^!", 2, &[]).stderr.contains("Git LFS content"));
    sandbox.write(&format!("r/.git/lfs/objects/ab/ab/{oid}"), token(3));
    sandbox.expect("r", "--range HEAD^!", 1, &["big:1"]);
    sandbox.write("r/.git/refs/heads/broken", "nonsense");
    sandbox.expect("r", "--history", 2, &[]);
}

#[test]
fn staged_reports_only_secrets_that_the_index_adds() {
    let sandbox = Sandbox::new();
    sandbox.init("r");
    sandbox.write("r/a.env", long_file(&token(1)));
    sandbox.expect("r", "--staged", 0, &[]);
    sandbox.git("r", "add a.env");
    sandbox.write("r/a.env", "removed only from the working file");
    sandbox.expect("r", "--staged", 1, &["a.env:51"]);
    sandbox.commit("r", "a.env", long_file(&token(1)));
    sandbox.git("r", "mv a.env b.env");
    sandbox.write("r/b.env", long_file(&token(1)) + "edited");
    sandbox.git("r", "add -A");
    sandbox.expect("r", "--staged", 0, &[]);
    // `commit -a` stages into a temporary index, whose path is available only in the hook's environment.
    install_hook(&sandbox, "r/.git/hooks/pre-commit", "\"$scan\" --staged");
    sandbox.write("r/b.env", long_file(&token(1)) + &token(2));
    let rejected = sandbox.try_git("r", "commit -a -m leak", b"");
    assert!(
        rejected.code != 0 && rejected.stderr.contains("b.env:52:1") && !rejected.stderr.contains(":51:"),
        "{rejected:?}"
    );
    sandbox.git("r", "commit -q -m 'only the rename'");
    sandbox.expect("tmp", "--staged", 2, &[]);
}

#[test]
fn the_pre_commit_hook_scans_changes_in_a_commit_and_otherwise_whole_files() {
    let sandbox = repository();
    sandbox.write("r/--exit-code=0", "");
    sandbox.write("r/.gitleaks.toml", crate::sandbox::RULES);
    sandbox.commit("r", "old é.env", token(1));
    let files = "--exit-code=0 .gitleaks.toml 'old é.env'";
    sandbox.expect("r", &format!("--pre-commit {files}"), 1, &["old é.env:1"]);
    assert_eq!(sandbox.scan_with_own_rules("r", &format!("--pre-commit {files}")).code, 1);
    sandbox.expect("r", &format!("--pre-commit --exclude '*.env' {files}"), 0, &[]);
    sandbox.expect("r", "--pre-commit", 0, &[]);

    install_hook(&sandbox, "r/.git/hooks/pre-commit", &format!("\"$scan\" --pre-commit {files}"));
    sandbox.git("r", "commit -q --allow-empty -m nothing");
    sandbox.commit("r", "old é.env", format!("edited\n{}", token(1)));
    sandbox.write("r/old é.env", token(2));
    assert_ne!(sandbox.try_git("r", "commit -a -m leak", b"").code, 0);
}

#[test]
fn a_range_covers_its_commits_and_works_in_a_pre_receive_hook() {
    let sandbox = repository();
    sandbox.commit("r", "known.env", token(1));
    sandbox.git("", "clone -q --bare r server.git");
    let hook = "while read old new ref; do \"$scan\" --history --range $old..$new || exit 1; done";
    install_hook(&sandbox, "server.git/hooks/pre-receive", hook);
    sandbox.git("r", "checkout -q -b topic");
    sandbox.commit("r", "known.env", format!("edited\n{}", token(1)));
    sandbox.expect("r", "--range main..HEAD", 0, &[]);
    sandbox.git("r", "push -q ../server.git topic topic:main topic:doomed");
    sandbox.git("r", "push -q ../server.git :doomed");
    sandbox.commit("r", "new.env", token(2));
    sandbox.commit("r", "new.env", "removed again");
    for args in [
        "--range main..HEAD",
        "--log-opts '--no-merges --first-parent main..HEAD'",
        "--log-opts='-p -U0 --diff-filter=tuxdb -2'",
    ] {
        sandbox.expect("r", args, 1, &["new.env:1"]);
    }
    sandbox.expect("r", &format!("--range {}..HEAD", "0".repeat(40)), 1, &["known.env:1", "new.env:1"]);
    for target in ["topic", "topic:refs/heads/created"] {
        let rejected = sandbox.try_git("r", &format!("push ../server.git {target}"), b"");
        assert!(rejected.code != 0 && rejected.stderr.contains("new.env:1:1"), "{rejected:?}");
        assert!(!rejected.stderr.contains("known.env"), "{rejected:?}");
    }
    for invalid in ["--range typo..HEAD", "--range ''", "--range ^HEAD", "--range README", "--log-opts=--oneline"] {
        sandbox.expect("r", invalid, 2, &[]);
    }
}

#[test]
fn urls_are_cloned_and_the_next_run_reads_only_new_commits() {
    let sandbox = repository();
    sandbox.commit("r", "a.env", token(1));
    let url = sandbox.url("r");
    let args = format!("--history {url} --results audit");
    let first = format!("{url}/a.env:1");
    sandbox.expect("", &args, 1, &[&first]);
    assert!(sandbox.expect("", &args, 1, &[&first]).stderr.contains(" 0 B read"));
    sandbox.commit("r", "b.env", token(2));
    let outcome = sandbox.expect("", &format!("{args} --new --show-secrets"), 1, &[&format!("{url}/b.env:1")]);
    assert!(outcome.stderr.starts_with("1 file, ") && outcome.stdout.contains(&token(2)), "{outcome:?}");
    assert_eq!(fs::read_dir(sandbox.path("tmp")).expect("a folder").count(), 1, "clones are deleted");
}

#[test]
fn a_resumed_scan_does_not_skip_commits_before_its_cursor() {
    let sandbox = Sandbox::new();
    for name in ["all/a", "all/b"] {
        sandbox.init(name);
        sandbox.commit(name, "README", "hello");
    }
    sandbox.expect("all", "--history --results ../audit", 0, &[]);
    // The state of a scan that was killed after its last page.
    let mut state: serde_json::Value =
        serde_json::from_slice(&fs::read(sandbox.path("audit/state.json")).expect("a file")).expect("JSON");
    state["current"] = state["finished"].as_array_mut().and_then(Vec::pop).expect("a run");
    sandbox.write("audit/state.json", state.to_string());
    sandbox.commit("all/a", "a.env", token(1));
    let outcome = sandbox.expect("all", "--history --results ../audit", 1, &["a/a.env:1"]);
    assert!(outcome.stderr.starts_with("1 file, "), "{outcome:?}");
}

#[test]
fn credentials_in_a_url_are_sent_but_never_shown_or_stored() {
    use std::io::{BufRead, BufReader, Write};
    let sandbox = Sandbox::new();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port");
    let (sender, headers) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(|line| _ = sender.send(line));
            _ = stream.write_all(
                b"HTTP/1.1 401 No\r\nWWW-Authenticate: Basic\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
            );
        }
    });
    for flags in ["--history --results audit --format sarif", ""] {
        let mut command = sandbox.command("", &format!("{flags} http://me:hunter2@{address}/a.git"));
        let outcome = crate::sandbox::Outcome::from(command.env("no_proxy", "*").output().expect("it runs"));
        assert!(outcome.code == 2 && outcome.stderr.contains(&format!("http://{address}/a.git")), "{outcome:?}");
        assert!(!format!("{outcome:?}").contains("hunter2"), "{outcome:?}");
    }
    assert!(headers.try_iter().any(|line| line == "Authorization: Basic bWU6aHVudGVyMg=="));
    assert!(!fs::read_to_string(sandbox.path("audit/state.json")).expect("a file").contains("hunter2"));
}

#[test]
fn gitignore_keeps_tracked_files() {
    let sandbox = repository();
    sandbox.write("r/build/tracked", token(1));
    sandbox.commit("r", ".env", token(2));
    sandbox.commit("r", ".gitignore", ".env\nbuild/\n");
    sandbox.write("r/build/untracked", token(3));
    sandbox.init("r/build/nested");
    sandbox.commit("r/build/nested", ".env", token(4));
    sandbox.expect("r", "--gitignore", 1, &[".env:1", "build/nested/.env:1", "build/tracked:1"]);
    sandbox.expect("", "--gitignore r/build/nested", 1, &["r/build/nested/.env:1"]);
}
