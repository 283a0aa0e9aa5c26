//! Buckets as sources and for results, with injected faults.

use crate::store::{Faults, Store};
use gossip_programs::Node;
use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

const RULES: &str = "[[rules]]\nid = \"token\"\nregex = '''tok_[0-9a-z]{16}'''\nkeywords = [\"tok_\"]\n";

fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("rules.toml"), RULES).expect("a file");
    folder
}

fn program(folder: &Path, store: &Store, args: &[&str]) -> Command {
    let mut command = gossip_programs::command("gossip-scan");
    store.configure(&mut command);
    command.current_dir(folder).env("GITLEAKS_CONFIG", "rules.toml").args(args);
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("text")
}

fn scan(folder: &Path, store: &Store, args: &[&str]) -> (i32, String, String) {
    let Output { status, stdout, stderr } = program(folder, store, args).output().expect("it runs");
    (status.code().expect("a code"), text(&stdout), text(&stderr))
}

#[test]
#[ignore = "slow"]
fn ten_thousand_objects_give_the_report_of_ten_thousand_files() {
    let folder = folder();
    let store = Store::start(Faults { throttled: Some(97), cut: Some(101), ..Faults::default() });
    for number in 0..10_000u32 {
        // Names that need escaping, and whose key order differs from folder-by-folder order.
        let name = match number % 5 {
            0 => format!("a/{number}"),
            1 => format!("a.c {number}+%"),
            2 => format!("a/b é/{number}/?&#"),
            _ => format!("{}/{}/{number}", number % 7, number % 11),
        };
        let content = if number % 50 < 5 { format!("line\ntok_{number:016}") } else { "nothing".into() };
        let path = folder.path().join("src").join(&name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        fs::write(path, &content).expect("a file");
        store.put(&format!("corpus/{name}"), content);
    }
    let (_, files, _) = scan(folder.path(), &store, &["src", "--format", "jsonl"]);
    let (code, objects, stderr) = scan(folder.path(), &store, &["s3://corpus", "--format", "jsonl"]);
    assert_eq!((code, files.lines().count()), (1, 1_000), "{stderr}");
    assert!(objects.replace("s3://corpus/", "src/") == files, "{stderr}");
    assert!(stderr.contains("10,000 files"), "{stderr}");
    let part = ["-x", "*é*", "s3://corpus/a/", "--format", "jsonl"];
    let (_, part, _) = scan(folder.path(), &store, &part);
    let expected = files.lines().filter(|line| line.contains("\"src/a/") && !line.contains('é')).count();
    assert!(expected > 0 && part.lines().count() == expected);
}

#[test]
fn a_store_with_another_listing_order_is_scanned_into_results_in_another_region() {
    let folder = folder();
    let store = Store::start(Faults { lists_by_folder: true, results_region: Some("eu-west-1"), ..Faults::default() });
    let mut keys: Vec<String> = (0..10).map(|number| format!("report/{number}")).chain(["report.rs".into()]).collect();
    keys.iter().for_each(|key| store.put(&format!("corpus/{key}"), "tok_0123456789abcdef"));
    keys.sort();
    let expected: Vec<String> = keys.iter().map(|key| format!("    s3://corpus/{key}:1:1")).collect();
    for results in [&[][..], &["--results", "s3://sec/audit"]] {
        let (code, report, errors) = scan(folder.path(), &store, &[&["s3://corpus"], results].concat());
        let places: Vec<&str> = report.lines().filter(|line| line.starts_with("    s3://")).collect();
        assert!(code == 1 && places == expected, "{report}{errors}");
    }
}

#[test]
#[ignore = "slow"]
fn a_large_download_resumes_after_disconnects() {
    let folder = folder();
    let store = Store::start(Faults { cut: Some(3), ..Faults::default() });
    let mut content = "filler ".repeat(3 << 20).into_bytes();
    let offsets = [0, (16 << 20) - 5, 20_000_000, content.len() - 20];
    for (number, at) in offsets.iter().enumerate() {
        content[*at..at + 20].copy_from_slice(format!("tok_{number:016}").as_bytes());
    }
    store.put("corpus/large", content);
    let (code, report, stderr) = scan(folder.path(), &store, &["s3://corpus/large", "--show-secrets"]);
    assert_eq!((code, report.matches("secret: tok_").count()), (1, 4), "{report}{stderr}");
    assert!(report.contains("    s3://corpus/large:1:1\n"), "{report}");
}

#[test]
#[ignore = "slow"]
fn objects_that_vanish_or_change_are_reported_as_unscanned() {
    let folder = folder();
    let faults = Faults { vanishes: Some("gone"), changes: Some("large"), ..Faults::default() };
    let store = Store::start(faults);
    store.put("corpus/gone", "tok_0123456789abcdef");
    store.put("corpus/large", "line\n".repeat(4 << 20));
    store.put("corpus/still there", "tok_0123456789abcdef");
    let (code, report, stderr) = scan(folder.path(), &store, &["s3://corpus"]);
    assert!(code == 2 && report.contains("s3://corpus/still there:1:1"), "{report}");
    for line in ["gone: vanished before it was read", "large: changed while it was read"] {
        assert!(stderr.contains(&format!("not scanned: s3://corpus/{line}\n")), "{stderr}");
    }
}

#[test]
fn each_error_is_one_line_that_says_what_to_change() {
    let folder = folder();
    let store = Store::start(Faults::default());
    store.put("corpus/a/b", "clean");
    let refused = |refused: (u16, &'static str, &'static str, &'static str), hint: &str| {
        store.set_faults(Faults { refused: Some(refused), ..Faults::default() });
        expect(&scan(folder.path(), &store, &["s3://corpus"]), hint);
    };
    refused((403, "AccessDenied", "", ""), "s3:ListBucket");
    refused((403, "InvalidAccessKeyId", "", ""), "AWS_ACCESS_KEY_ID: check it");
    refused((403, "SignatureDoesNotMatch", "", ""), "secret key");
    refused((403, "ExpiredToken", "", ""), "sign in again");
    refused((301, "PermanentRedirect", "x-amz-bucket-region: eu-west-1\r\n", ""), "set AWS_REGION=eu-west-1");
    refused((400, "AuthorizationHeaderMalformed", "", "<Region>eu-west-1</Region>"), "set AWS_REGION=eu-west-1");
    refused(
        (403, "RequestTimeTooSkewed", "date: Fri, 24 May 2013 00:00:00 GMT\r\n", ""),
        "ahead of the store's: set the clock",
    );
    store.set_faults(Faults::default());
    expect(&scan(folder.path(), &store, &["s3://corpsu"]), "no such bucket");
    expect(&scan(folder.path(), &store, &["s3://corpus/b"]), "there is nothing at s3://corpus/b");
    expect(&scan(folder.path(), &store, &["s3://corpus", "--gitignore"]), "--gitignore");
    expect(&scan(folder.path(), &store, &["s3://corpus", "--endpoint", "localhost:9000"]), "--endpoint");
    expect(&scan(folder.path(), &store, &["s3://corpus", "--endpoint", "http://127.0.0.1:1"]), "--endpoint");
    let mut command = program(folder.path(), &store, &["s3://corpus"]);
    let output = command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY").output().expect("it runs");
    expect(&(output.status.code().expect("a code"), text(&output.stdout), text(&output.stderr)), "or AWS_PROFILE");
    assert_eq!(scan(folder.path(), &store, &["s3://corpus"]).0, 0);
}

/// Workers scan one bucket, store their results in another, and are killed during the scan.
#[test]
#[ignore = "slow"]
fn many_machines_share_a_bucket() {
    let folder = folder();
    let store = Store::start(Faults { throttled: Some(211), ..Faults::default() });
    for number in 0..4_000 {
        let content = if number % 100 == 0 { format!("tok_{number:016}") } else { "filler ".repeat(300) };
        store.put(&format!("corpus/{}/{number:04}", number % 3), content);
    }
    let cluster = Node::alone(folder.path(), &[]);
    let on_cluster = |args: &[&str]| {
        let mut command = program(folder.path(), &store, args);
        command.env("GOSSIP_ENDPOINTS", &cluster.address);
        command
    };
    let start = ["start", "--run", "r", "--results", "s3://sec/audit", "s3://corpus"];
    assert!(on_cluster(&start).status().expect("it runs").success());
    // `start` recorded the endpoint.
    let work = || {
        let mut work = on_cluster(&["work", "--run", "r", "--lease", "2", "-j", "1", "--max-rate", "1"]);
        work.env_remove("AWS_ENDPOINT_URL").stderr(Stdio::null()).spawn().expect("it runs")
    };
    let mut workers = [work(), work()];
    let pages = || store.names().iter().filter(|name| name.starts_with("sec/audit/r/pages/")).count();
    for turn in 0..4 {
        // Kill a worker just after it stores a page, which it may not have committed yet.
        let before = pages();
        while pages() == before {
            let is_over = workers.iter_mut().all(|worker| worker.try_wait().expect("a child").is_some());
            assert!(!is_over, "the scan ended before {turn} workers were killed");
            std::thread::sleep(Duration::from_millis(20));
        }
        let worker = &mut workers[turn % 2];
        worker.kill().expect("a child");
        worker.wait().expect("a child");
        *worker = work();
    }
    assert!(workers.iter_mut().all(|worker| worker.wait().expect("a child").success()));
    let report = on_cluster(&["report", "--run", "r", "--format", "jsonl"]).output().expect("it runs");
    let (_, alone, _) = scan(folder.path(), &store, &["s3://corpus", "--format", "jsonl"]);
    assert_eq!((report.status.code(), alone.lines().count()), (Some(1), 40), "{}", text(&report.stderr));
    assert_eq!(text(&report.stdout), alone.replace("s3://corpus/", ""));
}

fn expect((code, report, stderr): &(i32, String, String), hint: &str) {
    assert!(*code == 2 && report.is_empty(), "{hint}: {code} {report}");
    assert!(stderr.contains(hint) && stderr.lines().count() == 1, "{hint}: {stderr}");
}

#[test]
fn keys_come_from_a_profile_or_from_a_program() {
    let folder = folder();
    let store = Store::start(Faults::default());
    store.put("corpus/a", "tok_0123456789abcdef");
    let endpoint = store.endpoint();
    let with = |settings: &str| {
        let file = format!("[profile team]\nendpoint_url = {endpoint}\n{settings}");
        fs::write(folder.path().join("config"), file).expect("a file");
        let mut command = program(folder.path(), &store, &["s3://corpus"]);
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_ENDPOINT_URL"] {
            command.env_remove(name);
        }
        // A script mocks the AWS CLI.
        let path = std::env::join_paths([folder.path(), Path::new("/usr/bin"), Path::new("/bin")]).expect("a path");
        let output = command.env("AWS_CONFIG_FILE", "config").env("AWS_PROFILE", "team").env("PATH", path).output();
        let output = output.expect("it runs");
        (output.status.code(), text(&output.stderr))
    };
    let aws = folder.path().join("aws");
    fs::write(&aws, "#!/bin/sh\n[ \"$AWS_EC2_METADATA_DISABLED $*\" = \"true configure export-credentials --format process --profile team\" ] &&\n\
                     echo '{\"Version\": 1, \"AccessKeyId\": \"somebody\", \"SecretAccessKey\": \"x\"}'\n").expect("a file");
    assert_eq!(with("aws_access_key_id = somebody\naws_secret_access_key = x").0, Some(1));
    let (code, stderr) = with("sso_session = team");
    assert!(code == Some(2) && stderr.contains("the program aws"), "{stderr}");
    assert!(Command::new("chmod").arg("+x").arg(&aws).status().expect("it runs").success());
    for settings in [
        "sso_session = team",
        "credential_process = sh -c 'AWS_EC2_METADATA_DISABLED=true ./aws configure export-credentials --format process --profile team'",
    ] {
        let (code, stderr) = with(settings);
        assert_eq!(code, Some(1), "{stderr}");
    }
}

#[test]
#[ignore = "slow"]
fn results_in_a_bucket_support_resuming_and_new_findings() {
    let folder = folder();
    let store = Store::start(Faults::default());
    for number in 0..3_000 {
        let content = if number % 100 == 0 { format!("tok_{number:016}") } else { "filler ".repeat(1_000) };
        store.put(&format!("corpus/{number:04}"), content);
    }
    let results = ["s3://corpus", "--results", "s3://sec/audit", "--format", "jsonl"];
    let (_, expected, _) = scan(folder.path(), &store, &["s3://corpus", "--format", "jsonl"]);
    assert_eq!(expected.lines().count(), 30);
    let has_page = || store.names().iter().any(|name| name.starts_with("sec/audit/pages/"));
    let mut resumes = 0;
    for _ in 0..3 {
        let mut child = program(folder.path(), &store, &[&results[..], &["-j", "1"]].concat());
        let mut child = child.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it runs");
        std::thread::sleep(Duration::from_millis(2_500));
        // On a busy machine the first page takes longer.
        while !has_page() && child.try_wait().expect("a child").is_none() {
            std::thread::sleep(Duration::from_millis(100));
        }
        child.kill().expect("a child");
        child.wait().expect("a child");
        resumes += usize::from(has_page());
    }
    assert!(resumes > 0, "no scan was killed between two pages");
    let (code, report, stderr) = scan(folder.path(), &store, &results);
    assert!((code, &report) == (1, &expected), "{stderr}");
    store.requests();
    store.put("corpus/0001", "tok_newnewnewnewnewn");
    let (_, new, stderr) = scan(folder.path(), &store, &[&results[..], &["--new"]].concat());
    assert!(new.lines().count() == 1 && new.contains("s3://corpus/0001"), "{new}{stderr}");
    let requests = store.requests();
    assert!(requests < 50, "{requests} requests for one new object");
    let pages = store.names().into_iter().filter(|name| name.starts_with("sec/")).count();
    assert!(pages < 60, "{pages} files are left");
    assert!(scan(folder.path(), &store, &["src", "--results", "s3://corpus"]).0 == 2);
}
