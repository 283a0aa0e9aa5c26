//! A short sweep passes, seeds repeat exactly, and planted bugs fail.

use std::fs;
use std::process::Command;

use gossip_testkit::mutants::{Tier, entries};
use gossip_testkit::sweep::Results;
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_gossip-client-sim");

/// A folder in which the program runs.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Folder(TempDir::new().expect("a temporary folder"))
    }

    fn with_schedule(steps: &str) -> Self {
        let folder = Folder::new();
        fs::write(folder.0.path().join("faults.edn"), steps).expect("the folder is writable");
        folder
    }

    /// Returns the standard output, or the standard error if that is empty.
    fn run(&self, exit_code: i32, arguments: &str) -> String {
        let mut command = Command::new(PROGRAM);
        command.args(shlex::split(arguments).expect("valid quoting")).current_dir(&self.0).env_remove("GOSSIP_STORE");
        command.env("SIM_RESULT_FILE", "sweep.json");
        let output = command.output().expect("it starts");
        let text = String::from_utf8_lossy(if output.stdout.is_empty() { &output.stderr } else { &output.stdout });
        assert_eq!(output.status.code(), Some(exit_code), "{arguments}: {text}");
        text.into_owned()
    }
}

fn violations(output: &str) -> Vec<&str> {
    output.lines().filter(|line| line.starts_with("VIOLATION")).collect()
}

/// The build is not optimized, so longer sweeps are left to `make sim-client`.
#[test]
fn a_short_sweep_finds_no_violation_but_misses_a_kind_of_event() {
    let output = Folder::new().run(2, "sweep --seed 4 --seeds 6");
    assert!(output.contains("6 seeds from 4 had no") && output.ends_with("\nUNKNOWN\n"), "{output}");
}

#[test]
fn a_seed_repeats_exactly_even_with_more_logging() {
    let folder = Folder::new();
    let mut previous_hash = String::new();
    for seed in 1..=3 {
        let first = folder.run(0, &format!("replay --seed {seed}"));
        let second = folder.run(0, &format!("replay --seed {seed} --debug"));
        assert!(second.contains("sends MsgAppend") && second.contains("synced"));
        let [original, repeated] =
            [&first, &second].map(|trace| trace.lines().filter(|line| !line.contains(" DEBUG ")));
        let difference = original.clone().zip(repeated.clone()).find(|(a, b)| a != b);
        assert!(original.eq(repeated), "seed {seed}: {difference:#?}");

        let hash = first.lines().find(|line| line.contains("the hash of all packets")).expect("a hash");
        assert_ne!(hash, previous_hash, "the seed has no effect");
        previous_hash = hash.into();
    }
}

#[test]
fn a_search_under_a_schedule_ends_with_a_report_and_a_command_that_fails_alike() {
    let folder = Folder::with_schedule(include_str!("power-loss.edn"));
    assert!(folder.run(0, "sweep --seeds 1 --schedule faults.edn").contains("This was a search"));

    let search = folder.run(1, "sweep --seeds 5 --jobs 1 --schedule faults.edn --mutant ack-before-sync");
    let (_, command) = search.lines().find_map(|line| line.split_once(" replay ")).expect("a command");
    let replay = folder.run(1, &format!("replay {command}"));
    assert!(!violations(&search).is_empty());
    assert_eq!(violations(&replay), violations(&search));

    let stored: Results = serde_json::from_slice(&fs::read(folder.0.path().join("sweep.json")).unwrap()).unwrap();
    assert!(stored.levels[0].replay.as_ref().is_some_and(|stored| stored.ends_with(command)), "{stored:?}");
    assert!(violations(&search)[0].ends_with(&stored.levels[0].reasons[0]), "{stored:?}");

    let report = search.lines().find_map(|line| line.strip_prefix("  report: ")).expect("a report");
    let read = |file| fs::read_to_string(folder.0.path().join(report).with_file_name(file)).expect(file);
    assert!(read("report.txt").lines().any(|row| row.contains("Durability (S8)") && row.contains("FAIL")));
    assert!(read("n1.log").contains("starting"));
}

#[test]
fn a_seed_with_a_copy_of_its_own_schedule_is_the_same_run() {
    for (seed, nodes) in [(1, 3), (2, 5)] {
        let folder = Folder::new();
        let replay = format!("replay --seed {seed} --mutant ack-before-sync");
        let planned = folder.run(1, &format!("{replay} --nodes {nodes}"));
        assert!(planned.contains(" VIOLATION S8: n"), "the trace names the node");

        let run = fs::read_dir(folder.0.path().join("store/simulation")).unwrap().next().unwrap().unwrap().path();
        fs::copy(run.join("schedule.edn"), folder.0.path().join("copy.edn")).expect("a copy");
        let repeated = folder.run(1, &format!("{replay} --schedule copy.edn"));
        let trace = |output: &str| output.split_once("\nVIOLATION").map(|(trace, _)| trace.to_owned());
        assert!(trace(&planned) == trace(&repeated), "seed {seed}");
    }
}

#[test]
fn a_node_that_applies_an_entry_differently_stops_serving() {
    let folder = Folder::with_schedule("[]");
    let output = folder.run(1, "sweep --seeds 1 --schedule faults.edn --mutant entry-applied-differently");
    assert!(output.contains("differs from the majority, and has stopped serving"), "{output}");
}

/// Each sweep ends with its first failure.
#[test]
fn the_faults_of_a_clusters_life_are_found() {
    for (mutant, tier) in entries() {
        let Tier::Lifecycle(words) = tier else { continue };
        let output = Folder::new().run(1, &format!("sweep --lifecycle --seeds 100 --mutant {mutant}"));
        assert!(output.contains(words), "{mutant}: {output}");
    }
}

/// Each clock skew requests a transfer. If the partition cuts off its target, the old leader rejects writes and stays.
#[test]
fn a_failed_leadership_transfer_is_no_violation() {
    let skew_and_partition = |start: u64| {
        let end = start + 500;
        format!(
            r#"{{:at {start} :f :skew :value {{"n1" {{:wall-ms 1000 :rate-ppm 1000000}}}}}}
               {{:at {start} :f :start-partition :value {{:cut [:isolate [:follower "n1"]] :how :drop}}}}
               {{:at {end} :f :stop-partition :value nil}}
               {{:at {end} :f :reset-clock :value nil}}"#
        )
    };
    let steps: String = (4_000..30_000).step_by(5_000).map(skew_and_partition).collect();

    let folder = Folder::with_schedule(&format!("[{steps}]"));
    folder.run(0, "sweep --seed 1 --seeds 4 --schedule faults.edn");
}

#[test]
fn steps_that_cannot_be_played_are_named() {
    let folder = Folder::with_schedule(r#"[{:at 1000 :f :upgrade :value ["n1"]}]"#);
    let error = folder.run(254, "sweep --schedule faults.edn");
    assert!(error.contains("not played: :upgrade at 1000 ms"), "{error}");
}

#[test]
fn bad_arguments_are_named() {
    for option in ["--schedule absent.edn", "--nodes 2", "--mutant absent"] {
        let error = Folder::new().run(254, &format!("sweep {option}"));
        assert!(error.contains(option), "{error}");
    }
}
