//! The contents of a database after a report is loaded once, loaded again, and followed by a later report.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const RULES: &str = "[[rules]]\nid = \"it's\"\nregex = '''tok_[^!]+!'''\nkeywords = [\"tok_\"]\n";

fn sqlite(folder: &Path, input: &[u8]) -> String {
    let mut sqlite = Command::new("sqlite3");
    let mut child =
        sqlite.arg(folder.join("db")).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("sqlite3 is there");
    child.stdin.take().expect("a pipe").write_all(input).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    assert!(output.status.success());
    String::from_utf8(output.stdout).expect("text")
}

fn export(folder: &Path, args: &[&str]) {
    let mut scan = gossip_programs::command("gossip-scan");
    scan.current_dir(folder).args(["--rules", "rules.toml", "src", "--format", "sqlite"]).args(args);
    sqlite(folder, &scan.output().expect("it runs").stdout);
}

#[test]
#[ignore = "needs the program sqlite3"]
fn loading_a_report_is_idempotent_and_a_later_one_adds_new_rows() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    fs::write(folder.join("rules.toml"), RULES).expect("a file");
    fs::create_dir(folder.join("src")).expect("a folder");
    // Text that would terminate a value, a statement or the SQL client if it were not escaped.
    let secrets = ["tok_a'); DROP TABLE gossip_findings;--!", "tok_b\n.quit\n\\q !", "tok_c\"\\ é \u{1b}[31m!"];
    let lines: String = (0..1_500).map(|number| format!("tok_{number}! tok_{number}!\n")).collect();
    fs::write(folder.join("src/it's"), format!("{}\n{lines}", secrets.join("\n"))).expect("a file");
    fs::write(folder.join("src/b.7z"), b"7z\xbc\xaf\x27\x1c and more").expect("a file");
    let ask = |question: &str| sqlite(folder, question.as_bytes());

    export(folder, &["--show-secrets"]);
    assert_eq!(ask("SELECT count(*), count(DISTINCT secret) FROM gossip_findings;"), "3003|1503\n");
    let all = ask("SELECT secret FROM gossip_findings WHERE start_line < 6 ORDER BY start_line;");
    assert_eq!(all, format!("{}\n", secrets.join("\n")));
    assert!(ask("SELECT file, reason FROM gossip_not_scanned;").contains("/src/b.7z|the file is packed with 7z"));

    let before = ask(".dump");
    export(folder, &[]);
    assert_eq!(ask(".dump"), before);
    fs::write(folder.join("src/new"), "tok_new!").expect("a file");
    export(folder, &[]);
    assert_eq!(ask("SELECT rule, secret IS NULL FROM gossip_findings WHERE file LIKE '%/src/new';"), "it's|1\n");
    assert_eq!(ask("SELECT count(*) FROM gossip_findings;"), "3004\n");

    // Another secret at the same position is a new row.
    fs::write(folder.join("src/new"), "tok_now!").expect("a file");
    export(folder, &[]);
    assert_eq!(ask("SELECT count(*) FROM gossip_findings WHERE file LIKE '%/src/new';"), "2\n");
}
