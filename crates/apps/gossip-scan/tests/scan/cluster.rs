//! A distributed scan reports each file once and equals a local scan, even if its workers are killed.

use crate::sandbox::{Outcome, Sandbox, token};
use gossip_client::{Client, Consistency, Options, RunStatus, ShardInfo, ShardStatus};
use gossip_programs::{Node, until};
use gossip_scan::cluster::{ScanSpec, read};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

const RULES: &str = "[[rules]]\nid = \"token\"\nregex = '''tok_[0-9a-z]{16}'''\nkeywords = [\"tok_\"]\n";

fn program(folder: &Path, node: &str, args: &[&str]) -> Command {
    let mut command = gossip_programs::command("gossip-scan");
    command.current_dir(folder).env("GOSSIP_ENDPOINTS", node).env("GITLEAKS_CONFIG", "rules.toml");
    command.args(args).stderr(Stdio::null());
    command
}

fn output(folder: &Path, node: &str, args: &[&str]) -> Output {
    program(folder, node, args).output().expect("it runs")
}

/// About 26 MB, mostly as hard links to one file.
fn corpus(folder: &Path) -> BTreeSet<String> {
    fs::write(folder.join("rules.toml"), RULES).expect("a file");
    fs::write(folder.join("filler"), "some words that are no secret\n".repeat(300)).expect("a file");
    let mut names = BTreeSet::new();
    for number in 0..3_000 {
        let name = format!("{}/{}.d/{number}", number % 7, number % 11);
        let path = folder.join("src").join(&name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        if number % 50 == 0 {
            fs::write(path, format!("tok_{number:016}")).expect("a file");
        } else {
            fs::hard_link(folder.join("filler"), path).expect("a link");
        }
        names.insert(name);
    }
    names
}

/// The shards of the run `r` that this worker has leased, and not yet finished.
fn leased_shards(node: &str, worker: &Child) -> Vec<ShardInfo> {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let page = runtime.block_on(async {
        let client = Client::connect(vec![node.to_owned()], Options::default()).await.expect("a node");
        client.list_shards("r", Some(ShardStatus::Active), None, 1_000, Consistency::Linearizable).await
    });
    // A worker's name contains its process id.
    let pid = format!("-{}-", worker.id());
    let mut shards = page.expect("a run").value.items;
    shards.retain(|shard| shard.lease.as_ref().is_some_and(|lease| lease.worker.contains(&pid)));
    shards
}

/// Replaces workers in turn, until `count` of them were killed in the middle of a shard.
fn interrupt(count: usize, node: &str, workers: &mut [Child], start: impl Fn() -> Child) {
    let mut interrupted = 0;
    while interrupted < count {
        let worker = &mut workers[interrupted % workers.len()];
        until("a worker has a shard with a checkpoint", || {
            assert_eq!(worker.try_wait().expect("a child"), None, "the scan ended after {interrupted} interruptions");
            leased_shards(node, worker).iter().any(|shard| shard.cursor.is_some())
        });
        worker.kill().expect("a child");
        worker.wait().expect("a child");
        // It may have finished the shard just before it was killed.
        if !leased_shards(node, worker).is_empty() {
            interrupted += 1;
        }
        *worker = start();
    }
}

#[test]
#[ignore = "slow"]
fn killed_workers_lose_and_repeat_nothing() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    let names = corpus(folder);
    let cluster = Node::alone(folder, &[]);
    let node = cluster.address.as_str();
    let scan = |args: &[&str]| output(folder, node, args);
    assert!(scan(&["start", "--run", "r", "--results", "shared", "src"]).status.success());

    let work = |flags: &[&str]| {
        let mut command = program(folder, node, &["work", "--run", "r", "--lease", "2", "-j", "1"]);
        command.args(flags).spawn().expect("it runs")
    };
    // At this rate, not even the fastest machine finishes before the last interruption.
    let work_slowly = || work(&["--max-rate", "0.2"]);
    let mut workers = [work_slowly(), work_slowly()];
    interrupt(4, node, &mut workers, work_slowly);
    interrupt(2, node, &mut workers, || work(&["--max-rate", "2"]));
    assert!(workers.iter_mut().all(|worker| worker.wait().expect("a child").success()));

    let report = scan(&["report", "--run", "r", "--format", "jsonl"]);
    // A scan from inside the folder has the same paths as the distributed scan's report.
    let alone = program(&folder.join("src"), node, &["--format", "jsonl"])
        .env("GITLEAKS_CONFIG", folder.join("rules.toml"))
        .output();
    let alone = alone.expect("it runs");
    assert_eq!(String::from_utf8_lossy(&report.stdout), String::from_utf8_lossy(&alone.stdout));
    assert_eq!((report.status.code(), alone.stdout.iter().filter(|byte| **byte == b'\n').count()), (Some(1), 60));

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let seen: Vec<String> = runtime.block_on(async {
        let client = Client::connect(vec![node.to_string()], Options::default()).await.expect("a node");
        let spec = ScanSpec::of(&client, "r").await.expect("a scan");
        let (progress, items) = read(&client, "r", &spec).await.expect("a report");
        assert_eq!(progress.status, RunStatus::Done);
        items.map(|item| String::from_utf8(item.expect("a page").key.0).expect("text")).collect()
    });
    assert!(seen.is_sorted() && seen.len() == names.len() && seen.into_iter().collect::<BTreeSet<_>>() == names);
}

#[test]
fn a_missing_source_is_not_reported_as_clean() {
    let temporary = tempfile::tempdir().expect("a folder");
    let folder = temporary.path();
    fs::write(folder.join("rules.toml"), RULES).expect("a file");
    fs::create_dir(folder.join("src")).expect("a folder");
    fs::write(folder.join("src/a"), "clean").expect("a file");
    let cluster = Node::alone(folder, &[]);
    let node = cluster.address.as_str();
    let scan = |args: &[&str]| output(folder, node, args).status.code();
    assert_eq!(scan(&["start", "--run", "r", "--results", "shared", "src"]), Some(0));
    fs::remove_file(folder.join("src/a")).expect("a file");
    assert_eq!(scan(&["work", "--run", "r"]), Some(2));
    assert_eq!(scan(&["report", "--run", "r"]), Some(2));
    fs::write(folder.join("src/a"), "clean").expect("a file");
    assert_eq!(scan(&["work", "--run", "r"]), Some(0));
    assert_eq!(scan(&["report", "--run", "r"]), Some(0));
}

#[test]
fn a_cancelled_or_empty_scan_is_no_success() {
    let sandbox = Sandbox::new();
    sandbox.write("src/a", "clean");
    let cluster = Node::alone(&sandbox.path(""), &[]);
    let run = |args: &str| sandbox.scan("", &format!("{args} --cluster {}", cluster.address));
    assert_eq!(run("start --run empty --results shared --exclude a src").code, 0);
    assert_eq!(run("work --run empty").code, 0);
    assert_eq!(run("start --run stopped --results shared src").code, 0);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::connect(vec![cluster.address.clone()], Options::default()).await.expect("a node");
        client.cancel_run(client.op_id(), "stopped", "").await.expect("a run");
    });
    for (args, reason) in [
        ("report --run empty", "nothing was scanned"),
        ("report --run empty --files", "nothing was scanned"),
        ("work --run stopped", "cancelled"),
        ("report --run stopped", "cancelled"),
        ("report --run stopped --files", "cancelled"),
    ] {
        let outcome = run(args);
        assert!(outcome.code == 2 && outcome.stderr.contains(reason), "{args}: {outcome:?}");
    }
}

#[test]
fn results_and_reports_are_closed_to_other_users() {
    let sandbox = Sandbox::new();
    sandbox.write("src/a", token(1));
    let cluster = Node::alone(&sandbox.path(""), &[]);
    let script = r#"umask 0; mkdir out out/local; touch out/old.html
        "$0" start --run r --results out src && "$0" work --run r
        "$0" report --run r --report-path out/new.json
        "$0" src --results out/local --report-path out/old.html
        "$0" src --format jsonl >out/baseline
        "$0" src --show-secrets >out/secrets
        "$0" src >out/log
        find out -mindepth 1 -perm /o=rwx -print -o -name local -prune; find out/r out/new.json -type f | wc -l"#;
    let mut shell = sandbox.program("sh", "");
    shell.args(["-c", script, env!("CARGO_BIN_EXE_gossip-scan")]).env("GOSSIP_ENDPOINTS", &cluster.address);
    let outcome = Outcome::from(shell.output().expect("it runs"));
    assert_eq!(outcome.stdout, "out/log\n5\n", "{outcome:?}");
}

#[test]
fn the_rules_file_is_omitted_as_in_a_local_scan() {
    let sandbox = Sandbox::new();
    sandbox.write("src/.gitleaks.toml", format!("{RULES}examples = ['{}']\n", token(1)));
    sandbox.write("src/a", token(2));
    let cluster = Node::alone(&sandbox.path(""), &[]);
    let run = |args: &str| sandbox.scan_with_own_rules("src", &format!("{args} --run r --cluster {}", cluster.address));
    assert_eq!([run("start --results ../shared .").code, run("work").code], [0, 0]);
    let local = sandbox.scan_with_own_rules("src", "--format jsonl").stdout;
    assert_eq!((local.lines().count(), run("report --format jsonl").stdout), (1, local));
}

#[test]
fn a_worker_reads_each_file_once_although_it_splits() {
    let sandbox = Sandbox::new();
    (0..120).for_each(|number| sandbox.write(&format!("src/{number:03}"), "a line of text\n".repeat(2_000)));
    let cluster = Node::alone(&sandbox.path(""), &[]);
    let run = |args: &str| sandbox.scan("", &format!("{args} --run r --cluster {}", cluster.address));
    assert_eq!(run("start --results shared src").code, 0);
    let worked = run("work -j 16 --lease 8 --max-rate 0.7");
    assert!(worked.stderr.contains("This worker read 120 files"), "{worked:?}");
    assert_eq!(run("report --files").stdout.lines().count(), 120);
}

#[test]
#[ignore = "slow"]
fn a_distributed_history_scan_pins_refs_and_equals_the_local_scan() {
    let sandbox = Sandbox::new();
    let mut list = String::from("\u{feff}# all repositories\r\n\r\n");
    for number in 0..16 {
        let name = format!("repositories/{number}");
        sandbox.init(&name);
        sandbox.write(&format!("{name}/filler"), "a line of text\n".repeat(10_000));
        sandbox.write(&format!("{name}/.gitleaksignore"), if number == 3 { "a.env:token:1" } else { "" });
        sandbox.commit(&name, "a.env", token(number));
        sandbox.commit(&name, "a.env", token(100 + number));
        list += &format!("{}\r\n", sandbox.url(&name));
    }
    sandbox.write("repos.txt", list + &sandbox.url("missing"));
    let local = sandbox.scan("", "--history --repos repos.txt --format jsonl");
    assert_eq!((local.code, local.stdout.lines().count()), (2, 30), "{local:?}");

    let cluster = Node::alone(&sandbox.path(""), &[]);
    let command = |args: &str| format!("{args} --run r --cluster {}", cluster.address);
    assert_eq!(sandbox.scan("", &command("start --history --repos repos.txt --results shared")).code, 0);
    sandbox.commit("repositories/9", "late.env", token(999));
    sandbox.git("repositories/8", "reset -q --hard HEAD~1");
    let work = || {
        let mut work = sandbox.command("", &command("work --lease 2 -j 1 --max-rate 0.3"));
        work.stderr(Stdio::null()).spawn().expect("it runs")
    };
    let mut workers = [work(), work(), work()];
    interrupt(3, &cluster.address, &mut workers, work);
    assert!(workers.iter_mut().all(|worker| worker.wait().expect("a child").success()));
    let report = sandbox.scan("", &command("report --format jsonl"));
    assert_eq!((report.code, &report.stdout), (2, &local.stdout), "{report:?}");
    assert!(report.stderr.contains("missing/: git cannot read the repository"), "{report:?}");
    let entries = sandbox.scan("", &command("report --files")).json_lines();
    let keys: BTreeSet<_> = entries.iter().map(|entry| entry["key"].as_str()).collect();
    assert_eq!((entries.len(), keys.len()), (16 * 3 + 1, 16 * 3 + 1));
    assert!(sandbox.scan("", &command("report --show-secrets")).stdout.contains(&token(109)));
}
