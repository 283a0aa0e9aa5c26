//! Tests of the command line, as users invoke it.

use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{Command, Output};

const RULES: &str = r#"
[[rules]]
id = "test-token"
description = "A token for tests"
regex = '''\b(tok_[0-9a-z]{16})\b'''
keywords = ["tok_"]

[[rules]]
id = "key-file"
description = "A key store"
path = '''\.p12$'''
"#;
const TOKEN: &str = "tok_0123456789abcdef";

struct Folder(tempfile::TempDir);

impl Folder {
    fn new(files: &[(&str, &[u8])]) -> Self {
        let folder = Self(tempfile::tempdir().expect("a folder"));
        folder.write("rules.toml", RULES.as_bytes());
        for (name, content) in files {
            folder.write(&format!("src/{name}"), content);
        }
        folder
    }

    fn write(&self, name: &str, content: &[u8]) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        fs::write(path, content).expect("a file");
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = gossip_programs::command("gossip-scan");
        command.current_dir(self.0.path()).env_remove("GITLEAKS_CONFIG").args(args);
        command
    }

    fn scan(&self, args: &[&str]) -> Output {
        self.command(args).output().expect("it runs")
    }

    /// Exit code and standard output.
    fn report(&self, args: &[&str]) -> (i32, String) {
        let output = self.scan(&[&["--rules", "rules.toml"], args].concat());
        (output.status.code().expect("a code"), String::from_utf8(output.stdout).expect("text"))
    }
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn the_report_groups_locations_by_secret_and_redacts_it() {
    let line = format!("key = {TOKEN}\r\n");
    let folder = Folder::new(&[
        ("b.txt", line.as_bytes()),
        ("a/x.txt", format!("\n\n  {TOKEN}").as_bytes()),
        ("a.c", utf16(&format!("é {TOKEN}")).as_slice()),
        ("store.p12", b"\0\x01"),
        ("clean", b"tok_"),
    ]);
    let (code, report) = folder.report(&["src"]);
    let expected = "test-token, 3 places\n  A token for tests\n  high confidence: matches the rule's pattern\n    src/a.c:1:3\n    src/a/x.txt:3:3\n    src/b.txt:1:7\n\n\
                    key-file\n  A key store\n  high confidence: the file name matches\n    src/store.p12\n\n";
    let (details, places): (Vec<_>, Vec<_>) = report.split_inclusive('\n').partition(|line| line.starts_with("      "));
    assert_eq!((code, places.concat().as_str()), (1, expected));
    // Two fingerprints for each place, and one name.
    assert!(details.len() == 9 && details.contains(&"      name: key\n"), "{report}");
    assert!(folder.report(&["src", "--show-secrets"]).1.contains(&format!("  secret: {TOKEN}\n")));
    assert_eq!(folder.report(&["src/clean"]), (0, String::new()));
    for format in ["jsonl", "sarif"] {
        let (code, report) = folder.report(&["src", "--format", format]);
        assert!(code == 1 && !report.contains(TOKEN), "{report}");
    }
}

#[test]
fn the_report_is_the_same_with_any_number_of_threads() {
    let content = format!("{TOKEN}\ntok_aaaaaaaaaaaaaaaa {TOKEN}\n");
    let names: Vec<String> = (0..200).map(|number| format!("{}/{number}.txt", number % 7)).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), content.as_bytes())).collect();
    let folder = Folder::new(&files);
    for format in ["text", "jsonl", "sarif"] {
        let one = folder.report(&["src", "--format", format, "--threads", "1"]);
        assert_eq!(one, folder.report(&["src", "--format", format, "--threads", "8"]));
    }
}

#[test]
fn json_uses_gitleaks_field_names_and_works_as_a_baseline() {
    let folder = Folder::new(&[("a.txt", format!("x {TOKEN}").as_bytes())]);
    for more in [&[][..], &["--show-secrets"]] {
        let (_, report) = folder.report(&[&["src", "--format", "jsonl"], more].concat());
        let finding: serde_json::Value = serde_json::from_str(&report).expect("JSON");
        assert_eq!(finding["RuleID"], "test-token");
        assert_eq!(finding["File"], "src/a.txt");
        assert_eq!(
            (&finding["StartLine"], &finding["StartColumn"], &finding["EndColumn"]),
            (&1.into(), &3.into(), &22.into())
        );
        assert_eq!(finding["Fingerprint"], "src/a.txt:test-token:1");
        assert_eq!(finding["Secret"], if more.is_empty() { "REDACTED" } else { TOKEN });
        folder.write("known.json", format!("[{report}]").as_bytes());
        assert_eq!(folder.report(&["src", "--baseline", "known.json"]).0, 0);
        folder.write("src/b.txt", TOKEN.as_bytes());
        assert_eq!(folder.report(&["src", "--baseline", "known.json"]).0, 1);
        fs::remove_file(folder.0.path().join("src/b.txt")).expect("it is there");
    }
    // A path can be relative to the working directory, or to the folder that contains the ignore list.
    for known in ["src/a.txt:test-token:1", "a.txt:test-token:1"] {
        folder.write("src/.gitleaksignore", format!("# known\n{known}\n").as_bytes());
        assert_eq!(folder.report(&["src"]).0, 0);
    }
    // From the working directory, the same entry refers to a different file.
    fs::rename(folder.0.path().join("src/.gitleaksignore"), folder.0.path().join(".gitleaksignore")).expect("a file");
    assert_eq!(folder.report(&["src"]).0, 1);
}

#[test]
fn json_is_one_array() {
    let folder = Folder::new(&[("a.txt", format!("{TOKEN}\n{TOKEN}").as_bytes()), ("clean", b"tok_")]);
    for (file, count) in [("src/a.txt", 2), ("src/clean", 0)] {
        let (_, report) = folder.report(&[file, "--format", "json"]);
        let findings: Vec<serde_json::Value> = serde_json::from_str(&report).expect("JSON");
        assert_eq!(findings.len(), count);
        folder.write("known.json", report.as_bytes());
        assert_eq!(folder.report(&[file, "--baseline", "known.json"]).0, 0);
    }
}

#[test]
fn a_file_that_is_named_twice_is_reported_once() {
    let folder = Folder::new(&[("a/b.txt", TOKEN.as_bytes()), ("a/c.txt", TOKEN.as_bytes())]);
    let whole = folder.0.path().join("src/a/b.txt").display().to_string();
    let (code, report) = folder.report(&["src", "src/a", "src/a/b.txt", &whole]);
    assert!(code == 1 && report.contains("test-token, 2 places\n"), "{report}");
}

#[test]
fn standard_input_is_scanned() {
    let folder = Folder::new(&[("a.txt", format!("\n  {TOKEN}").as_bytes())]);
    let input = fs::File::open(folder.0.path().join("src/a.txt")).expect("a file");
    let mut cat = Command::new("cat").stdin(input).stdout(std::process::Stdio::piped()).spawn().expect("it runs");
    let pipe = cat.stdout.take().expect("a pipe");
    let output = folder.command(&["--rules", "rules.toml", "-"]).stdin(pipe).output().expect("it runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && report.contains("    /dev/stdin:2:3\n"), "{report}");
    assert!(cat.wait().expect("a child").success());
}

#[test]
fn unreadable_files_are_listed_and_make_the_scan_incomplete() {
    let folder = Folder::new(&[("a.txt", b"clean")]);
    // Reading this file at offset 0 fails on Linux, even as root.
    let output = folder.scan(&["--rules", "rules.toml", "src", "/proc/self/mem"]);
    let words = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2));
    assert!(words.contains("not scanned: /proc/self/mem: ") && words.contains("1 NOT SCANNED"), "{words}");
    assert_eq!(folder.report(&["no-such-folder"]).0, 2);
}

#[test]
fn secrets_are_found_in_every_text_encoding() {
    let line = |text: &str| format!("{text}\r\n{text} = {TOKEN}\r\n");
    // No byte order mark, and not Latin text: only the token itself looks like UTF-16.
    let cyrillic = utf16(&line(&"пароль ".repeat(40)));
    let program = [&b"MZ\x90\0\x03\0\0\0\x04"[..], &[0; 90], &utf16(TOKEN), b"\0\0\xff"].concat();
    let folder = Folder::new(&[
        ("a", &[b"\xff\xfe", utf16(&line("пароль")).as_slice()].concat()),
        ("b", &cyrillic),
        ("c", &program),
        ("d", &[b"Schl\xfcssel: ", TOKEN.as_bytes()].concat()),
        ("e", &[b"\x93\xfa\x96\x7b\r\n", TOKEN.as_bytes()].concat()),
    ]);
    let (_, report) = folder.report(&["src"]);
    let places: Vec<&str> = report.lines().filter_map(|line| line.strip_prefix("    src/")).collect();
    assert!(
        matches!(places[..], ["a:2:10", b, c, "d:1:12", "e:2:1"] if b.starts_with("b:2:") && c.starts_with("c:1:")),
        "{report}"
    );
}

#[test]
fn sarif_has_what_code_hosts_require() {
    let folder = Folder::new(&[("a.txt", TOKEN.as_bytes()), ("store.p12", b"\0\x01")]);
    let (_, report) = folder.report(&["src", "--format", "sarif"]);
    let report: serde_json::Value = serde_json::from_str(&report).expect("JSON");
    let run = &report["runs"][0];
    let rules = run["tool"]["driver"]["rules"].as_array().expect("rules");
    for text in ["shortDescription", "fullDescription", "help"] {
        assert!(rules.iter().all(|rule| rule[text]["text"].as_str().is_some_and(|text| !text.is_empty())), "{text}");
    }
    let results = run["results"].as_array().expect("results");
    assert_eq!((rules.len(), results.len()), (2, 2));
    for result in results {
        let place = &result["locations"][0]["physicalLocation"];
        assert!(place["artifactLocation"]["uri"].as_str().is_some_and(|uri| uri.starts_with("src/")));
        for number in ["startLine", "startColumn", "endLine", "endColumn"] {
            assert!(place["region"][number].as_u64().is_some_and(|number| number > 0), "{result}");
        }
        assert!(result["message"]["text"].is_string() && result["partialFingerprints"].is_object());
    }
}

#[test]
fn invalid_utf8_and_control_characters_in_names_are_escaped() {
    let folder = Folder::new(&[]);
    let src = folder.0.path().join("src");
    fs::create_dir(&src).expect("a folder");
    for name in [&b"na\xefve"[..], b"red\x1b[31m\n"] {
        fs::write(src.join(Path::new(std::ffi::OsStr::from_bytes(name))), TOKEN).expect("a file");
    }
    let (code, report) = folder.report(&["src"]);
    assert!(
        code == 1 && report.contains("src/na\\xefve:1:1\n") && report.contains("src/red\\u{1b}[31m\\n:1:1\n"),
        "{report}"
    );
}

#[test]
fn folders_can_be_excluded() {
    let folder =
        Folder::new(&[("out/a", TOKEN.as_bytes()), (".env", TOKEN.as_bytes()), ("sub/keep.log", TOKEN.as_bytes())]);
    folder.write("src/.gitignore", b"*.log\n.env\n");
    folder.write("src/sub/.gitignore", b"!keep.log\n");
    let files = |args: &[&str]| -> Vec<String> {
        let (_, report) = folder.report(&[&["src"], args].concat());
        report.lines().filter_map(|line| line.strip_prefix("    src/")).map(|line| line.replace(":1:1", "")).collect()
    };
    assert_eq!(files(&[]), [".env", "out/a", "sub/keep.log"]);
    assert_eq!(files(&["--gitignore"]), ["out/a", "sub/keep.log"]);
    assert_eq!(files(&["-x", "out/", "-x", "*.log"]), [".env"]);
}

#[test]
fn rules_are_tested_on_their_examples() {
    let folder = Folder::new(&[]);
    let rules = format!(
        "[[rules]]\nid = \"a\"\nregex = '''tok_[0-9a-f]+'''\nexamples = [\"{TOKEN}\"]\nnear_misses = [\"tok_x\"]\n"
    );
    folder.write("rules.toml", rules.as_bytes());
    let rules = |folder: &Folder| folder.scan(&["rules", "--rules", "rules.toml"]).status.code();
    assert_eq!(rules(&folder), Some(0));
    folder.write("rules.toml", b"[[rules]]\nid = \"a\"\nregex = '''tok_'''\nnear_misses = [\"tok_x\"]\n");
    assert_eq!(rules(&folder), Some(1));
    folder.write("rules.toml", b"[[rules]]\nid = \"a\"\nregex = '''('''\n");
    assert_eq!(rules(&folder), Some(2));
}

#[test]
fn archives_are_scanned_and_unreadable_ones_are_listed() {
    let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
    let mut header = tar::Header::new_ustar();
    header.set_size(TOKEN.len() as u64);
    archive.append_data(&mut header, "inner/a.txt", TOKEN.as_bytes()).expect("memory");
    let archive = archive.into_inner().and_then(flate2::write::GzEncoder::finish).expect("memory");
    let folder = Folder::new(&[("a.tgz", archive.as_slice())]);
    let (code, report) = folder.report(&["src"]);
    assert!(code == 1 && report.contains("    src/a.tgz!inner/a.txt:1:1\n"), "{report}");
    folder.write("src/b.7z", b"7z\xbc\xaf\x27\x1c and more");
    folder.write("src/c.gz", &archive[..archive.len() / 2]);
    let output = folder.scan(&["--rules", "rules.toml", "src"]);
    let words = String::from_utf8_lossy(&output.stderr);
    assert!(words.contains("src/b.7z: the file is packed with 7z") && words.contains("src/c.gz: "), "{words}");
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(folder.report(&["src", "-x", "*.7z", "-x", "*.gz"]).0, 1);
}

#[test]
fn base64_secrets_are_reported_at_their_position() {
    // The encoded text is "a user and tok_0123456789abcdef".
    let folder = Folder::new(&[(
        "secret.yaml",
        b"kind: Secret\ndata:\n  key: YSB1c2VyIGFuZCB0b2tfMDEyMzQ1Njc4OWFiY2RlZg== # mine\n",
    )]);
    let (code, report) = folder.report(&["src", "--show-secrets"]);
    assert!(code == 1 && report.contains(TOKEN) && report.contains("    src/secret.yaml:3:8\n"), "{report}");
}
