//! Secrets that are no longer in the files, but still in the repository.

use std::path::Path;
use std::process::Command;

fn git(folder: &Path, args: &[&str]) {
    let mut git = Command::new("git");
    let names = ["GIT_AUTHOR_NAME", "GIT_COMMITTER_NAME", "GIT_AUTHOR_EMAIL", "GIT_COMMITTER_EMAIL"];
    git.current_dir(folder).envs(names.map(|name| (name, "me"))).env("GIT_CONFIG_GLOBAL", "/dev/null");
    assert!(git.args(args).output().expect("git").status.success(), "{args:?}");
}

#[test]
#[ignore = "slow"]
fn a_deleted_secret_is_found_once_with_its_first_commit() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    let rules =
        "[[rules]]\nid = 'token'\nregex = 'tok_[0-9a-z]{16}'\nkeywords = ['tok_']\n[[allowlists]]\npaths = ['^old/']\n";
    std::fs::write(folder.join("rules.toml"), rules).expect("a file");
    let repository = folder.join("repository");
    std::fs::create_dir_all(repository.join("old")).expect("a folder");
    git(&repository, &["init", "-q", "-b", "main"]);
    let commit = |name: &str, text: &str| {
        std::fs::write(repository.join(name), text).expect("a file");
        git(&repository, &["add", "."]);
        git(&repository, &["commit", "-q", "-m", name]);
    };
    commit("a.txt", "clean\n");
    commit("a.txt", "tok_0123456789abcdef\n");
    commit("a.txt", "one more line\ntok_0123456789abcdef\n");
    commit("a.txt", "clean again\n");
    commit("z.txt", "tok_copycopycopycopy tok_copycopycopycopy\n");
    commit("z.txt", "\ntok_copycopycopycopy\n");
    commit("old/b.txt", "tok_0123456789abcdef\n");
    let big = format!("{}tok_bigbigbigbigbigb", "x\n".repeat(5 << 20));
    commit("big file.txt", &big);

    let scan = |args: &[&str]| {
        let mut scan = gossip_programs::command("gossip-scan");
        scan.current_dir(folder)
            .env_remove("GITLEAKS_CONFIG")
            .args(["--rules", "rules.toml", "--format", "jsonl"])
            .args(args);
        let output = scan.output().expect("it runs");
        (
            output.status.code(),
            String::from_utf8(output.stdout).expect("text"),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    let (code, report, _) = scan(&["--history", "repository"]);
    let found: Vec<serde_json::Value> = report.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let places: Vec<_> = found.iter().map(|found| (found["File"].as_str(), found["StartLine"].as_u64())).collect();
    let expected = [("a.txt", 1), ("big file.txt", (5 << 20) + 1), ("z.txt", 1), ("z.txt", 1)];
    let expected = expected.map(|(file, line)| (format!("repository/{file}"), line));
    let expected: Vec<_> = expected.iter().map(|(file, line)| (Some(file.as_str()), Some(*line))).collect();
    assert_eq!((code, places), (Some(1), expected));
    assert!(found[0]["Date"].as_str().is_some_and(|date| date.len() == 20 && date.ends_with('Z')));
    // gitleaks' paths are relative to the repository.
    let known = format!("{}:a.txt:token:1\n", found[0]["Commit"].as_str().expect("a commit"));
    std::fs::write(folder.join(".gitleaksignore"), known).expect("a file");
    assert_eq!(scan(&["--history", "repository"]).1.lines().count(), 3);
    assert_eq!((found[0]["Author"].as_str(), found[0]["Commit"].as_str().map(str::len)), (Some("me"), Some(40)));
    assert_eq!(scan(&["repository/a.txt"]).0, Some(0));

    // A scan of a subfolder reports only its files, with paths relative to it.
    std::fs::remove_file(folder.join(".gitleaksignore")).expect("a file");
    std::fs::create_dir(repository.join("new")).expect("a folder");
    commit("new/c.txt", "tok_newnewnewnewnewn");
    let files = |args: &[&str]| {
        let (_, report, _) = scan(args);
        let file = |line: &str| serde_json::from_str::<serde_json::Value>(line).expect("JSON")["File"].clone();
        report.lines().map(|line| file(line).as_str().expect("text").to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(files(&["--history", "repository/new"]), ["repository/new/c.txt"]);

    // A parent folder selects all repositories below it. Two work trees of one repository are scanned once.
    let all = folder.join("all/of them");
    std::fs::create_dir_all(&all).expect("a folder");
    for more in [&["--bare"][..], &[]] {
        let name = if more.is_empty() { "b" } else { "a.git" };
        git(folder, &[&["clone", "-q"], more, &["repository", &format!("all/of them/{name}")]].concat());
    }
    git(&all.join("b"), &["worktree", "add", "-q", "../c", "HEAD~1"]);
    let found = files(&["--history", "all"]);
    assert!(found.is_sorted() && found.len() == 10, "{found:?}");
    assert!(found[..5].iter().all(|file| file.starts_with("all/of them/a.git/")), "{found:?}");
    assert!(found[5..].iter().all(|file| file.starts_with("all/of them/b/")), "{found:?}");
    std::fs::write(all.join("a.git/HEAD"), "damaged").expect("a file");
    let (code, report, words) = scan(&["--history", "all"]);
    assert_eq!((code, report.lines().count()), (Some(2), 5), "{words}");
    assert!(words.contains("not scanned: all/of them/a.git/: git cannot read"), "{words}");
    let (code, _, words) = scan(&["--history", "repository/old/../../no-repository"]);
    assert_eq!(code, Some(2), "{words}");
}
