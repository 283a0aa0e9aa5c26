//! A scan with stored results resumes after it is killed, and later scans read only what changed.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const RULES: &str = "[[rules]]\nid = \"token\"\nregex = '''tok_[0-9a-z]{16}'''\nkeywords = [\"tok_\"]\n";

fn scan(folder: &Path, args: &[&str]) -> Command {
    let mut command = gossip_programs::command("gossip-scan");
    command.current_dir(folder).env_remove("GITLEAKS_CONFIG").args(["--rules", "rules.toml", "src"]).args(args);
    command
}

fn report(folder: &Path, args: &[&str]) -> (i32, String, String) {
    let output = scan(folder, args).output().expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code().expect("a code"), text(output.stdout), text(output.stderr))
}

/// Every fifth file has a token. The others are hard links to one file, which is old enough for its result to be cached.
fn corpus(files: usize, filler: usize) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("rules.toml"), RULES).expect("a file");
    fs::write(folder.path().join("filler"), "filler text ".repeat(filler)).expect("a file");
    for number in 0..files {
        let path = folder.path().join(format!("src/{}/{number}.txt", number % 13));
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        if number % 5 == 0 {
            fs::write(path, format!("a line\ntok_{number:016}\n")).expect("a file");
        } else {
            fs::hard_link(folder.path().join("filler"), path).expect("a link");
        }
    }
    folder
}

#[test]
#[ignore = "slow"]
fn a_killed_scan_resumes_and_gives_the_same_report() {
    let corpus = corpus(600, 5_000);
    let folder = corpus.path();
    // So many findings fill a page, so that even a fast scan commits one early.
    let tokens: Vec<String> = (1_000..2_000).map(|number| format!("tok_{number:016}\n")).collect();
    fs::write(folder.join("src/0/0-many.txt"), tokens.concat()).expect("a file");
    let (code, expected, _) = report(folder, &["--format", "jsonl"]);
    assert!(code == 1 && expected.lines().count() == 1_120);
    let is_between_pages = || {
        let state = fs::read_to_string(folder.join("audit/state.json")).unwrap_or_default();
        let state: serde_json::Value = serde_json::from_str(&state).unwrap_or_default();
        state["current"]["cursor"].is_object()
    };
    let kill_after = |wait: &dyn Fn()| {
        let mut scan = scan(folder, &["--results", "audit", "-j", "1"]);
        let mut child = scan.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it runs");
        wait();
        child.kill().expect("a child");
        child.wait().expect("a child");
    };
    kill_after(&|| std::thread::sleep(Duration::from_millis(20)));
    kill_after(&|| gossip_programs::until("the first page", is_between_pages));
    assert!(is_between_pages(), "no scan was killed between two pages");
    for wait in [300, 600].map(Duration::from_millis) {
        kill_after(&|| std::thread::sleep(wait));
    }
    let is_open = is_between_pages();
    let (code, found, words) = report(folder, &["--results", "audit", "--format", "jsonl"]);
    assert_eq!((code, found), (1, expected));
    assert_eq!(words.starts_with("Resuming after src/"), is_open, "{words}");
}

#[test]
fn only_what_changed_is_read_and_reported_as_new() {
    let corpus = corpus(40, 1);
    let folder = corpus.path();
    std::thread::sleep(Duration::from_millis(2_100));
    let results = ["--results", "audit", "--format", "jsonl"];
    let (_, all, _) = report(folder, &results);
    assert_eq!(all.lines().count(), 8);
    let (code, again, words) = report(folder, &results);
    assert!(code == 1 && again == all && words.contains(" 0 B read"), "{words}");

    let new = [&results[..], &["--new"]].concat();
    assert_eq!(report(folder, &new).0, 0);
    // A secret that only moved to another line is not new, but a second copy of it is.
    let path = folder.join("src/0/0.txt");
    let old = fs::read_to_string(&path).expect("a file");
    fs::write(&path, format!("\n\n{old}")).expect("a file");
    assert_eq!(report(folder, &new).0, 0);
    fs::write(&path, format!("{old}{old}")).expect("a file");
    fs::write(folder.join("src/new.txt"), "tok_newnewnewnewnewn").expect("a file");
    let (code, found, _) = report(folder, &new);
    let files: Vec<_> = found.lines().map(|line| line.contains("src/new.txt")).collect();
    assert_eq!((code, files), (1, vec![false, true]), "{found}");
}

#[test]
fn results_hold_no_secret_and_show_secrets_reads_the_source() {
    let corpus = corpus(5, 1);
    let folder = corpus.path();
    let (_, report_text, _) = report(folder, &["--results", "src/audit", "--show-secrets"]);
    assert!(report_text.contains("tok_0000000000000000"), "{report_text}");
    for entry in fs::read_dir(folder.join("src/audit/pages")).expect("pages") {
        let page = fs::File::open(entry.expect("a page").path()).expect("a page");
        let text = std::io::read_to_string(flate2::read::GzDecoder::new(page)).expect("text");
        assert!(text.contains("\"rule\":\"token\"") && !text.contains("tok_0"), "{text}");
    }
}

#[test]
fn a_folder_with_other_files_is_not_used_for_results() {
    let corpus = corpus(1, 1);
    let folder = corpus.path();
    fs::create_dir(folder.join("mine")).expect("a folder");
    fs::write(folder.join("mine/thesis.txt"), "precious").expect("a file");
    let (code, _, words) = report(folder, &["--results", "mine"]);
    assert!(code == 2 && words.contains("is not empty and contains no gossip-scan results"), "{words}");
    assert_eq!(fs::read_dir(folder.join("mine")).expect("a folder").count(), 1);
}
