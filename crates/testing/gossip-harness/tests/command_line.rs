//! Tests of the `gossip-verify` program: rejected arguments, exit codes and stored files.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use gossip_check::history::Value;

fn verify(arguments: &[&str], store: &Path) -> Output {
    gossip_programs::command("gossip-verify")
        .args(arguments)
        .env("GOSSIP_STORE", store)
        .output()
        .expect("gossip-verify runs")
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn is_empty(folder: &Path) -> bool {
    std::fs::read_dir(folder).expect("the store").next().is_none()
}

#[test]
fn the_examples_in_the_help_can_be_pasted() {
    let output = gossip_programs::command("gossip-verify").arg("--help").env("COLUMNS", "80").output();
    let help = String::from_utf8(output.expect("gossip-verify runs").stdout).expect("text");
    let (_, examples) = help.split_once("Examples:\n").expect("examples");

    for command in examples.replace("\\\n", "").lines() {
        assert!(command.starts_with("  gossip-verify "), "{examples}");
    }
}

#[test]
fn bad_arguments_exit_with_254_and_create_no_files() {
    let store = tempfile::tempdir().expect("a folder");
    for (arguments, word) in [
        (&["test", "--worker", "/nonexistent/gossip-worker"][..], "/nonexistent/gossip-worker"),
        (&["test", "--worker", "/bin/false"], "is not a gossip-worker"),
        (&["test", "--worker", "/bin/true"], "is not a gossip-worker"),
        (&["test-all", "--worker", "/bin/false"], "is not a gossip-worker"),
        (&["mutants", "--worker", "/bin/false"], "is not a gossip-worker"),
        (&["shrink", "--worker", "/bin/false"], "is not a gossip-worker"),
        (&["test", "--rate", "1e-30"], "--rate"),
        (&["test", "--time-limit", "18446744073709551615"], "--time-limit"),
        (&["test", "--workload", "lease-exclusivty"], "Did you mean lease-exclusivity?"),
        (&["mutants", "--only", "no-such-bug"], "no such bug"),
        (&["check", "/nonexistent/history.edn"], "/nonexistent/history.edn"),
        (&["analyze", "/nonexistent"], "/nonexistent"),
        (&["serve", "--store", "/nonexistent"], "/nonexistent"),
        (&["test", "--faults", "99"], "--faults 99"),
        (&["test", "--hold-level", "33"], "the highest level is"),
        (&["plan", "--node-flags", "--hold-level 99"], "the highest level is"),
        (&["test", "--hold-level", "1"], "needs at least level 2"),
        (&["test", "--hold-level", "2", "--workload", "lock"], "needs at least level 3"),
        (&["test", "--flood", "0"], "--flood 0"),
        (&["test", "--flood", "1000000"], "--flood 1000000"),
        (&["test", "--repeat", "0"], "--repeat"),
        (&["test", "--repeat", "2", "--test-count", "2"], "--test-count"),
        (&["mutants", "--tries", "0"], "--tries"),
    ] {
        let output = verify(arguments, store.path());
        assert_eq!(output.status.code(), Some(254), "{arguments:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(word), "{arguments:?}: {}", stderr(&output));
        assert!(is_empty(store.path()), "{arguments:?} left files behind");
    }
}

#[test]
fn serve_refuses_foreign_host_names() {
    let store = tempfile::tempdir().expect("a folder");
    std::fs::write(store.path().join("report.txt"), "").expect("a file");
    let mut command = gossip_programs::command("gossip-verify");
    command.args(["serve", "--listen", "127.0.0.1:0"]).env("GOSSIP_STORE", store.path());
    let mut server = command.stdout(Stdio::piped()).spawn().expect("gossip-verify runs");
    let mut greeting = String::new();
    BufReader::new(server.stdout.take().expect("a pipe")).read_line(&mut greeting).expect("a line");
    let (_, url) = greeting.split_once("http://").expect("an address");

    let status = |(path, host): (&str, &str)| {
        let mut connection = TcpStream::connect(url.trim_end_matches(['/', '\n'])).ok()?;
        write!(connection, "GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").ok()?;
        let line = BufReader::new(connection).lines().next()?.ok()?;
        line.split(' ').nth(1)?.parse::<u16>().ok()
    };
    let statuses =
        [("/report.txt", "localhost:8080"), ("/report.txt", "example.org"), ("/", "example.org")].map(status);
    server.kill().expect("the server runs");
    server.wait().expect("the server ends");
    assert_eq!(statuses, [200, 403, 403].map(Some));
}

/// Writes a stub of a node that answers `--version`, and otherwise runs the script.
fn stub_node(folder: &Path, script: &str) -> String {
    use std::os::unix::fs::PermissionsExt;
    let worker = folder.join("gossip-worker");
    std::fs::write(&worker, format!("#!/bin/sh\n[ \"$1\" = --version ] && exit 0\n{script}\n")).expect("a script");
    std::fs::set_permissions(&worker, std::fs::Permissions::from_mode(0o755)).expect("made executable");
    worker.to_str().expect("a name").to_owned()
}

#[test]
fn a_bug_cannot_be_planted_in_a_build_without_mutants() {
    let store = tempfile::tempdir().expect("a folder");
    let folder = tempfile::tempdir().expect("a folder");
    let worker = &stub_node(folder.path(), "echo 'error: unexpected argument' >&2; exit 2");
    for arguments in [&["test", "--mutant", "stale-read", "--worker", worker][..], &["mutants", "--worker", worker]] {
        let output = verify(arguments, store.path());
        assert_eq!(output.status.code(), Some(254), "{arguments:?}: {}", stderr(&output));
        assert!(stderr(&output).contains("--features mutants"), "{}", stderr(&output));
        assert!(is_empty(store.path()));
    }
}

/// Starts three stub nodes. `n2` runs the script, and the others never serve.
fn run_with_n2(script: &str, store: &Path) -> Output {
    let folder = tempfile::tempdir().expect("a folder");
    let script = format!("case \"$*\" in *\"--id n2 \"*) sleep 0.2; {script} ;; esac\nexec sleep 60");
    let worker = &stub_node(folder.path(), &script);
    verify(&["test", "--worker", worker, "--nemesis", "none", "--time-limit", "1"], store)
}

#[test]
fn every_report_names_only_the_node_that_exited_at_startup() {
    let store = tempfile::tempdir().expect("a folder");
    let output = run_with_n2("echo 'the <disk> is odd' >&2; exit 3", store.path());
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    for (file, reason) in [
        ("report.txt", "n2 ended by itself: exit status: 3: the <disk> is odd"),
        ("results.edn", "n2 ended by itself: exit status: 3: the <disk> is odd"),
        ("report.html", "n2 ended by itself: exit status: 3: the &lt;disk&gt; is odd"),
    ] {
        let report = std::fs::read_to_string(store.path().join("latest").join(file)).expect("a report");
        assert!(report.contains(reason) && !report.contains("n1 ended"), "{file}: {report}");
    }
}

#[test]
fn only_a_full_disk_that_the_harness_measures_keeps_an_exit_from_failing_the_run() {
    let claims = "echo 'gossip-worker: No space left on device (os error 28)' >&2";
    let fills = r#"until [ "$1" = --data ]; do shift; done; ln -s /dev/full "${2%/*}/.room""#;
    for (script, code, heading) in [(claims, 1, "Node failures"), (fills, 2, "Unexplained:")] {
        let store = tempfile::tempdir().expect("a folder");
        let output = run_with_n2(&format!("{script}; exit 3"), store.path());
        assert_eq!(output.status.code(), Some(code), "{}", stderr(&output));
        assert!(String::from_utf8_lossy(&output.stdout).contains(heading));
    }
}

/// When a terminal closes, both the kernel and the shell send SIGHUP.
#[test]
fn a_closed_terminal_ends_a_run_in_order() {
    use nix::sys::signal::{Signal, kill};
    let store = tempfile::tempdir().expect("a folder");
    let folder = tempfile::tempdir().expect("a folder");
    let worker = stub_node(folder.path(), "exec sleep 60");
    let mut run = gossip_programs::outside_nohup(gossip_programs::command("gossip-verify"))
        .args(["test", "--worker", &worker, "--nemesis", "none"])
        .env("GOSSIP_STORE", store.path())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .expect("gossip-verify runs");
    let mut stderr = std::io::BufReader::new(run.stderr.take().expect("piped"));
    let mut line = String::new();
    while !line.contains("nodes; results in") {
        assert!(std::io::BufRead::read_line(&mut stderr, &mut line).expect("text") > 0, "{line}");
    }
    let pid = nix::unistd::Pid::from_raw(i32::try_from(run.id()).expect("a pid"));
    for _ in 0..2 {
        kill(pid, Signal::SIGHUP).expect("it runs");
    }
    std::io::Read::read_to_string(&mut stderr, &mut line).expect("text");
    assert_eq!(run.wait().expect("it ends").code(), Some(255), "{line}");
    assert!(line.contains("interrupted while the nodes started"), "{line}");
}

/// The folder simulates a run whose harness was killed.
#[test]
fn a_run_without_an_end_is_judged_as_far_as_it_was_recorded() {
    let folder = tempfile::tempdir().expect("a folder");
    let note = r#"{"workload": "lease-exclusivity", "nemesis": "none", "nodes": 1, "time_limit": 45, "concurrency": 10,
        "rate": 200.0, "seed": 7, "faults": null, "mutant": null, "worker": null, "schedule_digest": "", "load_seconds": 0.0,
        "wall_ms": 0, "trouble_of_nodes": [], "trouble_of_harness": [], "ended": false}"#;
    std::fs::write(folder.path().join("run.json"), note).expect("written");
    std::fs::write(folder.path().join("n1.log"), "").expect("written");
    let grant = |process: u32, fence: u32, at: u32| {
        let asked = format!(":shard \"s\" :worker \"w{process}\" :op-id \"{process}\"");
        format!(
            "{{:process {process} :type :invoke :f :acquire :value {{{asked}}} :time {at}}}\n\
             {{:process {process} :type :ok :f :acquire :value {{{asked} :fence {fence}}} :time {at}}}\n"
        )
    };
    for (second, code) in [(2, 2), (1, 1)] {
        std::fs::write(folder.path().join("history.edn"), grant(0, 1, 1) + &grant(1, second, 2)).expect("written");
        let output = verify(&["analyze", folder.path().to_str().expect("a name")], folder.path());
        assert_eq!(output.status.code(), Some(code), "{}", stderr(&output));
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("the harness was killed before the run finished"), "{report}");
    }
    let packed = Command::new("gzip").arg(folder.path().join("history.edn")).status().expect("gzip runs");
    let output = verify(&["analyze", folder.path().to_str().expect("a name")], folder.path());
    assert_eq!((packed.success(), output.status.code()), (true, Some(1)), "{}", stderr(&output));
}

#[test]
fn the_printed_command_quotes_the_history_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("it's my \"history\" $1.edn");
    std::fs::write(&file, "").expect("written");
    let output = verify(&["check", "--gossip-bound", "4", file.to_str().expect("a name")], folder.path());
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    let report = String::from_utf8_lossy(&output.stdout);
    let printed = report.lines().find(|line| line.contains(" check --gossip-bound 4 ")).expect("a command");
    let again =
        gossip_programs::isolated("/bin/sh").args(["-c", printed]).env("PATH", "/nowhere").output().expect("sh runs");
    assert_eq!((again.status.code(), String::from_utf8_lossy(&again.stdout)), (Some(2), report.clone()), "{printed}");
}

#[test]
fn a_node_that_dies_at_its_start_fails_the_run_with_a_report() {
    let store = tempfile::tempdir().expect("a folder");
    let folder = tempfile::tempdir().expect("a folder");
    let worker = &stub_node(folder.path(), "echo \"thread 'main' panicked at nowhere\" >&2; exit 101");
    let arguments = ["test", "--worker", worker, "--nodes", "1", "--nemesis", "none", "--time-limit", "1"];
    let output = verify(&arguments, store.path());
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    let report = std::fs::read_to_string(store.path().join("latest/report.txt")).expect("a report");
    assert!(report.contains("Result: FAIL") && report.contains("Node failures"), "{report}");
    assert!(report.contains(&format!("--worker {worker}")), "{report}");
}

#[test]
fn the_plan_gives_jepsen_the_drift_margin_and_the_error_table() {
    let store = tempfile::tempdir().expect("a folder");
    let plan = String::from_utf8(verify(&["plan"], store.path()).stdout).expect("text");
    let value = |key: &str| plan.lines().find_map(|line| line.strip_prefix(key)).expect(key).trim();
    assert_eq!(value(":drift-margin-ppm"), gossip_check::DRIFT_MARGIN_PPM.to_string());
    for (key, reason) in [(":lease-lost", ":fence-mismatch"), (":ask-elsewhere", ":not-leader")] {
        let set = value(key);
        assert!(set.starts_with("#{") && set.contains(reason) && !set.contains(":lease-held"), "{plan}");
    }
}

#[test]
fn the_catalog_describes_every_name_that_list_prints_and_plan_accepts() {
    let store = tempfile::tempdir().expect("a folder");
    let text = String::from_utf8(verify(&["catalog"], store.path()).stdout).expect("text");
    let catalog: Value = text.parse().expect("EDN");
    let list = verify(&["list"], store.path());
    let lines = String::from_utf8_lossy(&list.stdout);
    let listed: Vec<&str> =
        lines.lines().filter_map(|line| line.strip_prefix("  ")?.split_whitespace().next()).collect();
    let mut names = Vec::new();
    for (key, option) in [("workloads", "--workload"), ("nemeses", "--nemesis")] {
        for entry in catalog.get(key).and_then(Value::items).expect(key) {
            let [name, description] =
                ["name", "description"].map(|key| entry.get(key).and_then(Value::as_str).expect(key));
            assert!(!description.is_empty() && stderr(&list).contains(description), "{name}");
            let plan = verify(&["plan", option, name], store.path());
            assert_eq!(plan.status.success(), !entry.get("needs-old-bin?").is_some_and(Value::is_truthy), "{name}");
            names.push(name);
        }
    }
    assert_eq!(listed, names);
    let kill: Value = r#"{:name "kill" :start :kill :stop #{:start} :effects #{:stops-node}}"#.parse().expect("EDN");
    assert!(catalog.get("faults").and_then(Value::items).expect("faults").contains(&kill), "{text}");
}

#[test]
fn the_contract_is_written_to_a_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let write = |file: &Path| verify(&["contract", file.to_str().expect("a name")], folder.path()).status.code();
    let file = folder.path().join("contract.bin");
    assert_eq!((write(&file), write(folder.path())), (Some(0), Some(254)));
    assert_eq!(std::fs::read(file).expect("the contract"), gossip_proto::FILE_DESCRIPTOR_SET);
}

#[test]
fn repeat_runs_one_seed_and_counts_its_failures() {
    let store = tempfile::tempdir().expect("a folder");
    let worker = &stub_node(store.path(), "exit 101");
    let output = verify(&["test", "--worker", worker, "--test-seed", "7", "--repeat", "3"], store.path());
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed.matches("--test-seed 7 ").count(), 3, "{printed}");
    assert!(printed.ends_with("Seed 7: 3 of 3 runs failed, 0 unknown\n"), "{printed}");
}

#[test]
fn a_flood_and_a_held_level_are_in_the_reproduction_line_and_change_no_schedule() {
    let store = tempfile::tempdir().expect("a folder");
    let worker = &stub_node(store.path(), "exit 101");
    let stored = |more: &[&str]| {
        verify(&[&["test", "--worker", worker, "--test-seed", "7"], more].concat(), store.path());
        let read = |file| std::fs::read_to_string(store.path().join("latest").join(file)).expect(file);
        let result: serde_json::Value = serde_json::from_str(&read("result.json")).expect("JSON");
        (result["reproduction"].as_str().expect("a command").to_owned(), read("schedule.edn"))
    };
    let (command, schedule) = stored(&[]);
    assert_eq!(stored(&["--flood", "8", "--hold-level", "3"]), (command + " --flood 8 --hold-level 3", schedule));
}

#[test]
#[ignore = "runs real scanners for half a minute"]
fn a_scan_is_added_if_the_load_has_left_no_uncommitted_page() {
    let store = tempfile::tempdir().expect("a folder");
    // The load ends before a paused scanner can lose its lease.
    let options = ["--workload", "scan-exactly-once", "--nemesis", "none", "--time-limit", "1", "--test-seed", "4"];
    let output = verify(&[&["test"], &options[..]].concat(), store.path());
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stdout));

    let history = std::fs::read_to_string(store.path().join("latest/history.edn")).expect("a history");
    assert!(history.contains(":f :strand-page"));
}
