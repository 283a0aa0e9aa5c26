//! The report, built from results folders in Maelstrom's format.

use std::fs;
use std::time::Duration;

use gossip_edn::Validity;
use gossip_maelstrom::report::{Bounds, Report, ReportError, RunSettings};
use tempfile::TempDir;

const RESULTS: &str = r#"{:stats {:valid? true, :count 4},
 :availability {:valid? true, :ok-fraction 0.75},
 :net {:all {:msgs-per-op 3.0}, :servers {:send-count 3, :msg-count 3, :msgs-per-op 0.75}, :valid? true},
 :workload {:worst-stale ({:element 0, :known {:index 5, :value 0}}),
            :attempt-count 2, :lost-count 0, :stable-count 2, :valid? true,
            :stable-latencies {0 0, 0.5 386, 0.95 512, 0.99 559, 1 571}, :lost-latencies nil},
 :valid? true}"#;

const HISTORY: &str = r#"{:index 0, :time 1000000, :type :invoke, :process 0, :f :broadcast, :value 0}
{:index 1, :time 3000000, :type :ok, :process 0, :f :broadcast, :value 0}
{:index 2, :time 4000000, :type :invoke, :process 1, :f :read, :value nil}
{:index 3, :time 5000000, :type :invoke, :process 2, :f :read, :value nil}
{:index 4, :time 9000000, :type :ok, :process 1, :f :read, :value [0]}
{:index 5, :time 20000000000, :type :info, :process 2, :f :read, :value nil, :error :net-timeout}
{:index 6, :time 20000000000, :type :invoke, :process 27, :f :read, :value nil}
{:index 7, :time 20000000000, :type :ok, :process 27, :f :read, :value [0]}
"#;

const CUT: &str = "{:index 6, :time 20000000001, :type :info, :process :nemesis, :f :start-partition, \
                   :value [:isolated {\"n1\" #{\"n2\"}}]}\n";

fn folder(results: &str, history: &str) -> TempDir {
    let root = tempfile::tempdir().expect("a folder");
    let run = root.path().join("broadcast/20260101T000000.000Z");
    fs::create_dir_all(run.join("node-logs")).expect("folders");
    for node in 0..25 {
        fs::write(run.join(format!("node-logs/n{node}.log")), "").expect("a log");
    }
    fs::write(run.join("results.edn"), results).expect("results");
    fs::write(run.join("history.edn"), history).expect("history");
    root
}

fn read(root: &TempDir, bounds: Bounds) -> Result<Report, ReportError> {
    let settings = RunSettings {
        bounds,
        latency: Some(Duration::from_millis(100)),
        batch: Some(Duration::from_millis(300)),
        command: Some("maelstrom test -w broadcast".into()),
        ..RunSettings::default()
    };
    Report::read(&root.path().join("broadcast/20260101T000000.000Z"), settings)
}

#[test]
fn a_valid_run_is_one_screen() {
    let report = read(&folder(RESULTS, HISTORY), Bounds::default()).expect("a report");
    assert_eq!(
        report.to_string(),
        "\
MAELSTROM REPORT — broadcast
════════════════════════════
Nodes: 25   Duration: 20s   Operations: 4   Nemesis: none
Result: PASS
Consistency:   Valid: yes   Lost messages: 0 (0.0%)   Stable: 2 (100.0%)   Answered: 75.0%
Latency (ms):  p50: 386   p95: 512   p99: 559   max: 571   (until stable)
Latency (ms):  p50: 2   p95: 5   p99: 5   max: 5   (of requests)
Messages:      per op: 0.75 (servers)
Convergence:   slowest value: 1 rounds of 600 ms   Bound: ceil(log2 25) = 5   Status: WITHIN BOUND
"
    );
}

#[test]
fn an_invalid_run_names_the_checker_and_the_command() {
    let results = RESULTS
        .replace(":lost-count 0, :stable-count 2, :valid? true", ":lost-count 1, :stable-count 1, :valid? false");
    let results = results.replace(":lost-latencies nil},\n :valid? true}", ":lost-latencies nil},\n :valid? false}");
    let report = read(&folder(&results, HISTORY), Bounds::default()).expect("a report");
    assert_eq!(report.verdict, Validity::False);
    let text = report.to_string();
    assert!(text.contains("Result: FAIL\nConsistency:   Valid: no   Lost messages: 1 (50.0%)"), "{text}");
    assert!(text.contains("Anomalies found: :workload :attempt-count 2 :lost-count 1"), "{text}");
    assert!(text.ends_with("Reproduction:\n  maelstrom test -w broadcast\n"), "{text}");
}

#[test]
fn a_run_outside_its_bounds_fails_although_it_is_valid() {
    let root = folder(RESULTS, HISTORY);
    let bounds = Bounds { messages: Some(0.7), median_ms: Some(400.0), max_ms: Some(571.0), ..Bounds::default() };
    let report = read(&root, bounds).expect("a report");
    assert_eq!(report.verdict, Validity::False);
    let text = report.to_string();
    assert!(text.contains("Valid: yes"), "{text}");
    let line = "Bounds:        messages per op <= 0.7: no   p50 (ms) < 400: yes   max (ms) < 571: no";
    assert!(text.contains(line), "{text}");
    assert!(text.contains("messages per op: 0.75 is above 0.7; max (ms): 571.00 is not below 571\n"), "{text}");
}

#[test]
fn only_the_inclusive_bound_accepts_its_limit() {
    let root = folder(RESULTS, HISTORY);
    let none = Bounds::default();
    let cases = [
        (Bounds { messages: Some(0.75), ..none }, Validity::True),
        (Bounds { messages: Some(0.74), ..none }, Validity::False),
        (Bounds { messages_below: Some(0.76), ..none }, Validity::True),
        (Bounds { messages_below: Some(0.75), ..none }, Validity::False),
        // The run has three messages and four operations.
        (Bounds { messages: Some(0.5), least_operations: 6, ..none }, Validity::True),
        (Bounds { messages: Some(0.5), least_operations: 5, ..none }, Validity::False),
        (Bounds { messages: Some(0.75), least_operations: 2, ..none }, Validity::True),
        (Bounds { median_ms: Some(387.0), max_ms: Some(572.0), ..none }, Validity::True),
        (Bounds { median_ms: Some(386.0), ..none }, Validity::False),
        (Bounds { max_ms: Some(571.0), ..none }, Validity::False),
    ];
    for (bounds, verdict) in cases {
        assert_eq!(read(&root, bounds).expect("a report").verdict, verdict, "{bounds:?}");
    }
}

#[test]
fn convergence_slower_than_log_n_rounds_fails() {
    // A round is 500 + 100 ms, and the bound for 25 nodes is 5 rounds.
    let slowest = |ms: u64| RESULTS.replace("1 571", &format!("1 {ms}"));
    let within = read(&folder(&slowest(3000), HISTORY), Bounds::default()).expect("a report");
    assert_eq!(within.verdict, Validity::True, "{within}");
    let beyond = read(&folder(&slowest(3001), HISTORY), Bounds::default()).expect("a report");
    assert_eq!(beyond.verdict, Validity::False);
    let text = beyond.to_string();
    assert!(text.contains("6 rounds of 600 ms   Bound: ceil(log2 25) = 5   Status: BEYOND BOUND"), "{text}");
    assert!(text.contains("Anomalies found: rounds until stable: 6.00 is above 5\n"), "{text}");
}

#[test]
fn latency_and_batch_delay_are_read_from_the_logs() {
    let root = folder(&RESULTS.replace("1 571", "1 1701"), HISTORY);
    let run = root.path().join("broadcast/20260101T000000.000Z");
    let status = || {
        let report = Report::read(&run, RunSettings::default()).expect("a report").to_string();
        report.lines().find(|line| line.starts_with("Convergence")).map(str::to_owned)
    };
    assert_eq!(status(), None, "convergence needs both settings");
    let log = "INFO [main] jepsen.core - Command line:\nlein run test -w broadcast --latency 100 --rate 100\n";
    fs::write(run.join("jepsen.log"), log).expect("a log");
    for node in 0..25 {
        fs::write(run.join(format!("node-logs/n{node}.log")), "process 7\nbatch 1300 ms\n").expect("a log");
    }
    let line = "Convergence:   slowest value: 2 rounds of 1400 ms   Bound: ceil(log2 25) = 5   Status: WITHIN BOUND";
    assert_eq!(status().as_deref(), Some(line));
}

#[test]
fn expected_errors_count_as_responses() {
    let fail = |error: &str| {
        HISTORY.replace(
            ":type :info, :process 2, :f :read, :value nil, :error :net-timeout",
            &format!(":type :fail, :process 2, :f :cas, :value [1 2], :error [{error} \"\"]"),
        )
    };
    for (error, share) in [(":precondition-failed", "100.0%"), (":temporarily-unavailable", "75.0%")] {
        let report = read(&folder(RESULTS, &fail(error)), Bounds::default()).expect("a report").to_string();
        assert!(report.contains(&format!("Answered: {share}\n")), "{report}");
    }
}

#[test]
fn unmeasured_bound_or_undecided_checker_is_unknown() {
    let without = RESULTS.replace(":stable-latencies", ":other-latencies");
    let bounds = Bounds { median_ms: Some(400.0), ..Bounds::default() };
    assert_eq!(read(&folder(&without, HISTORY), bounds).expect("a report").verdict, Validity::Unknown);
    let unknown = r#"{:workload {:valid? :unknown, :cause :timeout}, :valid? :unknown}"#;
    let report = read(&folder(unknown, HISTORY), Bounds::default()).expect("a report");
    assert_eq!(report.verdict, Validity::Unknown);
    assert!(report.to_string().contains("Anomalies found: :workload :cause :timeout"), "{report}");
}

/// The two history lines (invocation and completion) of an instantaneous operation.
fn operation(ms: u64, process: &str, f: &str, request: &str, result: &str) -> String {
    let kinds = if process == ":nemesis" { [":info", ":info"] } else { [":invoke", ":ok"] };
    let line =
        |(kind, value)| format!("{{:time {ms}000000, :type {kind}, :process {process}, :f :{f}, :value {value}}}\n");
    kinds.into_iter().zip([request, result]).map(line).collect()
}

fn cut(ms: u64) -> String {
    operation(ms, ":nemesis", "start-partition", ":one", "[:isolated {\"n1\" #{\"n2\"}}]")
}

fn heal(ms: u64) -> String {
    operation(ms, ":nemesis", "stop-partition", "nil", ":network-healed")
}

fn broadcast(ms: u64, value: &str) -> String {
    operation(ms, "0", "broadcast", value, value)
}

fn reading(ms: u64, values: &str) -> String {
    operation(ms, "1", "read", "nil", values)
}

/// Maelstrom's own latencies include the partitions.
fn partitioned(history: &[String]) -> Report {
    read(&folder(&RESULTS.replace("1 571", "1 9999"), &history.concat()), Bounds::default()).expect("a report")
}

#[test]
fn convergence_after_a_partition_is_counted_from_the_heal() {
    // The nodes get 2000 ms to reconnect, and then 5 rounds of 600 ms.
    let missing_until = |ms, values| {
        let during = [cut(1000), broadcast(2000, "7"), reading(19_000, "[]"), heal(20_000)];
        partitioned(&[during.concat(), reading(ms, values), reading(30_000, "[7]")])
    };
    let within = missing_until(25_000, "[]");
    assert_eq!(within.verdict, Validity::True, "{within}");
    let text = within.to_string();
    assert!(
        text.contains("Nemesis: partition\n")
            && text.contains("5 rounds of 600 ms   Bound: ceil(log2 25) = 5   Status: WITHIN"),
        "{text}"
    );
    assert!(text.contains("heal + 2000 ms to reconnect   Reads after a heal: 2, the earliest after 5000 ms"), "{text}");
    for values in ["[]", "[8]", "#{}", "()", "nil"] {
        let beyond = missing_until(25_001, values);
        assert_eq!(beyond.verdict, Validity::False, "{beyond}");
        assert!(beyond.to_string().contains("rounds until stable after a heal: 6.00 is above 5"), "{beyond}");
    }
    for values in ["[7]", "#{7}", "(8 7)"] {
        assert_eq!(missing_until(25_001, values).verdict, Validity::True, "{values}");
    }
}

#[test]
fn bound_applies_to_every_period_without_a_partition() {
    let end = [cut(50_000), heal(60_000), reading(70_000, "[7]")].concat();
    for (start, verdict) in [
        (vec![broadcast(0, "7"), reading(3000, "[]")], Validity::True),
        (vec![broadcast(0, "7"), reading(3001, "[]")], Validity::False),
        (vec![cut(0), heal(1000), broadcast(9000, "7"), reading(12_000, "[]")], Validity::True),
        (vec![cut(0), heal(1000), broadcast(9000, "7"), reading(12_001, "[]")], Validity::False),
        // Healing an already healed partition does not extend the deadline, but a second partition does.
        (vec![cut(0), broadcast(1, "7"), heal(1000), heal(9000), reading(9001, "[]")], Validity::False),
        (vec![cut(0), broadcast(1, "7"), heal(1000), cut(2000), heal(9000), reading(9001, "[]")], Validity::True),
    ] {
        let report = partitioned(&[start.concat(), end.clone()]);
        assert_eq!(report.verdict, verdict, "{}{report}", start.concat());
    }
}

#[test]
fn a_partition_run_without_a_read_after_a_heal_is_unknown() {
    for end in [reading(9000, "[7]"), heal(9000)] {
        let report = partitioned(&[broadcast(0, "7"), reading(1, "[7]"), cut(1000), end]);
        assert_eq!(report.verdict, Validity::Unknown, "{report}");
        assert!(report.to_string().contains("after a heal: not measured in this run"), "{report}");
    }
}

#[test]
fn convergence_is_not_checked_after_an_external_fault() {
    let history = [cut(0), broadcast(1, "7"), heal(1000), reading(9000, "[]"), reading(20_000, "[7]")].concat();
    let root = folder(RESULTS, &history);
    let settings = RunSettings {
        nemesis: Some("pause".into()),
        latency: Some(Duration::ZERO),
        batch: Some(Duration::from_millis(300)),
        ..RunSettings::default()
    };
    let report = Report::read(&root.path().join("broadcast/20260101T000000.000Z"), settings).expect("a report");
    assert_eq!(report.verdict, Validity::True);
    let text = report.to_string();
    assert!(text.contains("Nemesis: partition, pause\n") && text.contains("Status: NOT CHECKED (faults)"), "{text}");
}

#[test]
fn run_that_did_not_test_its_scenario_is_unknown() {
    let report_of = |history: &str, results: &str, partition| {
        let settings = RunSettings { partition, ..RunSettings::default() };
        let folder = folder(results, history);
        let report = Report::read(&folder.path().join("broadcast/20260101T000000.000Z"), settings).expect("a report");
        (report.verdict, report.to_string())
    };
    assert_eq!(report_of(&format!("{HISTORY}{CUT}"), RESULTS, true).0, Validity::True);
    let asked = CUT.replace("[:isolated {\"n1\" #{\"n2\"}}]", ":minority-third");
    let healed = CUT.replace(":start-partition", ":stop-partition");
    for history in [HISTORY.to_owned(), format!("{HISTORY}{asked}"), format!("{HISTORY}{healed}")] {
        let (verdict, text) = report_of(&history, RESULTS, true);
        assert_eq!(verdict, Validity::Unknown);
        assert!(text.contains("Nemesis: none") && text.contains("the network was never partitioned"), "{text}");
    }
    let (verdict, text) = report_of("", RESULTS, false);
    assert_eq!(verdict, Validity::Unknown);
    assert!(text.contains("the run had no operations"), "{text}");
    let (verdict, text) = report_of(HISTORY, "{:valid? true, :workload {:valid? true}}", false);
    assert_eq!(verdict, Validity::Unknown);
    assert!(text.contains("the results have no count of lost values"), "{text}");
}

#[test]
fn node_that_never_recovers_makes_the_run_unknown() {
    let silent =
        HISTORY.replace(":ok, :process 1, :f :read, :value [0]", ":info, :process 1, :f :read, :error :net-timeout");
    let root = folder(RESULTS, &silent);
    let report = read(&root, Bounds::default()).expect("a report");
    assert_eq!(report.verdict, Validity::Unknown);
    assert!(report.to_string().contains("n1 did not respond at the end"), "{report}");
}

#[test]
fn ratios_and_tagged_literals_are_read() {
    let results = RESULTS
        .replace(":msgs-per-op 0.75", ":msgs-per-op 3/4")
        .replace(":known {", ":thread #object[java.lang.Thread 0x1f \"main\"], :known #jepsen.history.Op{");
    let report = read(&folder(&results, HISTORY), Bounds::default()).expect("a report");
    assert!(report.to_string().contains("per op: 0.75 (servers)"), "{report}");
}

#[test]
fn read_errors_name_the_file() {
    let error = |results: &str, history: &str| {
        read(&folder(results, history), Bounds::default()).expect_err("no report").to_string()
    };
    assert!(error("{:valid? true", HISTORY).contains("results.edn: "));
    assert!(error("{}", HISTORY).contains("results.edn: :valid? is missing"));
    assert!(error(RESULTS, "{:index 0}\n").contains("history.edn: line 1: :time is missing"));
    let missing = Report::read(&folder(RESULTS, HISTORY).path().join("nothing"), RunSettings::default());
    assert!(matches!(missing, Err(ReportError::Unreadable { .. })));
}
