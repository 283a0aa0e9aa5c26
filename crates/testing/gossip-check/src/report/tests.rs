mod agreement;
mod layout;

use super::*;
use crate::guarantees::Invariant;
use crate::history::{Op, OpType, Value, read_str};
use crate::invariants::build::*;
use crate::judge::{Checker, Diagnostics, Options, RequiredEvent, Validity, Verdict, Violation, judge};

pub(super) fn run() -> RunInfo {
    RunInfo {
        title: "JEPSEN REPORT".to_owned(),
        tier: None,
        workload: "lease-exclusivity".to_owned(),
        nemesis: "pause-random-node".to_owned(),
        nodes: vec!["n1".to_owned(), "n2".to_owned(), "n3".to_owned()],
        duration_s: 60.0,
        concurrency: 10,
        seed: 1774,
        schedule_digest: "9f3c000000000000".to_owned(),
        repro: "gossip-verify test --nodes 3 --test-seed 1774".to_owned(),
        build: None,
        folder: None,
        stored: true,
    }
}

fn bad() -> Vec<Op> {
    let other = acquire("x", 1).input("shard", "t").input("op-id", "other");
    history(&[
        register(&[("s", None, Some("40")), ("t", Some("40"), None)]).into(),
        other.into(),
        acquire("a", 1).into(),
        TestStep::Nemesis("pause", Value::from(vec!["n1"])),
        acquire("b", 2).into(),
        checkpoint("a", 1, "05").into(),
    ])
}

fn judged(ops: &[Op]) -> Verdict {
    judge(ops, &Options::default()).unwrap()
}

fn lines(ops: &[Op]) -> Vec<String> {
    text(&run(), &judged(ops), ops).lines().map(str::to_owned).collect()
}

#[test]
fn long_seed_is_separated_from_the_next_column() {
    let ops = [];
    let report = text(&RunInfo { seed: i64::MAX as u64, ..run() }, &judged(&ops), &ops);
    assert!(report.contains("Seed: 9223372036854775807   Schedule: 9f3c"), "{report}");
}

#[test]
fn report_header_has_the_standard_layout() {
    let expected = [
        "JEPSEN REPORT — lease-exclusivity",
        "═════════════════════════════════",
        "Nodes: 3              Duration: 60.0s             Concurrency: 10",
        "Operations: 5 (5 ok, 0 fail, 0 info)              Nemesis: pause-random-node",
        "Result: FAIL          Seed: 1774                  Schedule: 9f3c000000000000",
        "",
        "First finding:",
    ];
    let lines = lines(&bad());
    assert_eq!(lines[..7], expected);
    assert!(lines[7].starts_with("  S2 failed: "), "{lines:#?}");
    assert!(lines.contains(&"  Valid history: no     Checker: wgl     Anomalies: 1".to_owned()));
}

/// The status, count and anomalies in the row of the table with this title.
fn row(report: &str, title: &str) -> String {
    let line =
        report.lines().find(|line| line.starts_with(&format!("│ {title}"))).unwrap_or_else(|| panic!("{report}"));
    line.split('│').skip(2).map(str::trim).collect::<Vec<_>>().join("|")
}

#[test]
fn every_report_lists_the_main_properties() {
    let ops = bad();
    let scan_skipped = Some("the nodes share no folder".to_owned());
    let verdict = judged(&ops).with_diagnostics(Diagnostics { scan_skipped, ..Diagnostics::default() });
    let (report, page) = (text(&run(), &verdict, &ops), html(&run(), &verdict, &ops, &[]));
    for (title, start) in [
        ("Lease exclusivity (S1)", "PASS|1|"),
        ("Fence monotonicity (S2)", "FAIL|1|1 anomaly, from 0.010 s"),
        ("Terminal irreversibility (S3)", "not checked|0|"),
        ("Shard coverage (S4)", "not checked|0|"),
        ("Linearizability (L)", "FAIL|4|1 anomaly"),
        ("Gossip convergence (G1)", "not checked|0|"),
        ("Gossip speed, O(log n) (G2)", "not checked|0|"),
        ("Exactly-once commit (S9)", "not checked|0|"),
        ("No missed or duplicate secret (S9)", "not checked|0|"),
    ] {
        assert!(row(&report, title).starts_with(start), "{title}: {report}");
        assert!(page.contains(&format!("<td>{title}<td")), "{title}");
    }
    for note in [
        "G1 not checked: the history has no gossip views",
        "G2 not checked: no bound applies",
        "not checked: no call tested it before the first violation",
        "S9 not checked: the nodes share no folder",
    ] {
        assert!(report.contains(note), "{note}: {report}");
    }
}

#[test]
fn each_half_of_the_scan_check_has_its_own_status() {
    let halves = |scanned: &str, found: &str| {
        let edn = |text: &str| text.parse::<Value>().unwrap();
        let scan = || Value::map([("scan", "x")]);
        let ops = history(&[
            TestCall::new("plant", scan()).out("files", edn(r#"{"a" [["key"]] "b" [[]]}"#)).into(),
            TestCall::new("read-report", scan()).last().out("scanned", edn(scanned)).out("found", edn(found)).into(),
        ]);
        let report = text(&run(), &judge(&ops, &Options::default()).unwrap(), &ops);
        ["Exactly-once commit", "No missed"].map(|title| row(&report, title)[.."PASS|2|".len()].to_owned())
    };
    assert_eq!(halves(r#"["a" "b"]"#, r#"[["a" "key"]]"#), ["PASS|2|", "PASS|1|"]);
    assert_eq!(halves(r#"["a" "b" "b"]"#, r#"[["a" "key"]]"#), ["FAIL|2|", "PASS|1|"]);
    assert_eq!(halves(r#"["a" "b"]"#, "[]"), ["PASS|2|", "FAIL|1|"]);
}

#[test]
fn check_without_comparisons_does_not_pass() {
    let options = Options {
        required: [Invariant::G1].into(),
        must_happen: vec![RequiredEvent::fault("kill")],
        ..Options::default()
    };
    let ops = bad();
    let report = text(&run(), &judge(&ops[..6], &options).unwrap(), &ops[..6]);
    assert!(report.contains("G1 not checked: required, but the history has no gossip views to compare"), "{report}");
    assert_eq!(row(&report, "Faults took effect"), "UNKNOWN|0|");
    assert!(report.contains("F: no kill took effect"), "{report}");
    assert!(report.contains("Result: UNKNOWN"), "{report}");
}

#[test]
fn trace_is_small_and_marks_the_offending_op_with_its_node() {
    let mut ops = bad();
    ops[10].ext.set("node", "n2".into());
    let lines = lines(&ops);
    let trace: Vec<&String> = lines.iter().filter(|line| line.starts_with("    0.")).collect();
    assert_eq!(trace.len(), 5, "two calls and a fault: {trace:#?}");
    assert_eq!(trace[1], "    0.007 s :invoke acquire s b");
    let marked = " (node n2)\n    ↑ VIOLATION S2: shard s: no linearization explains the checkpoint";
    assert!(lines.join("\n").contains(marked), "{lines:#?}");
}

#[test]
fn trace_includes_the_calls_needed_to_reproduce_the_violation() {
    // The shard's range is in the registration call, which the violation does not list.
    let mut steps: Vec<TestStep> = vec![register(&[("s", Some("10"), Some("20"))]).into(), acquire("a", 1).into()];
    steps.extend((0..300).map(|i| TestStep::from(checkpoint("a", 1, &format!("11{i:04x}")))));
    steps.push(checkpoint("a", 1, "30").into());
    let ops = history(&steps);
    let verdict = judge(&ops, &Options::default()).unwrap();
    let violation = &verdict.check(Invariant::S7).unwrap().violations[0];
    let trace = failing_trace(&ops, &verdict, Invariant::S7, violation);
    assert!(trace.fails_alone);
    assert_eq!(
        trace.ops.iter().step_by(2).map(|op| op.f.as_str()).collect::<Vec<_>>(),
        ["register", "acquire", "checkpoint", "checkpoint"]
    );
}

#[test]
fn trace_that_does_not_fail_alone_is_marked_as_an_excerpt() {
    // Only a call on another shard shows that the lease had expired.
    let calls = [acquire("a", 1), acquire("b", 5).input("shard", "t"), checkpoint("a", 1, "20")];
    let ops = history(&calls.map(TestStep::from));
    let report = text(&run(), &judge(&ops, &Options::default()).unwrap(), &ops);
    assert!(report.contains("VIOLATION S1") && report.contains("only with the rest of the history"), "{report}");
}

#[test]
fn passing_run_has_no_trace() {
    let ops = history(&[acquire("a", 1).into(), acquire("b", 2).into()]);
    let report = text(&run(), &judge(&ops, &Options::default()).unwrap(), &ops);
    assert!(!report.contains("Failing operations") && !report.contains("Notes"));
    assert!(report.ends_with("Reproduction:\n  gossip-verify test --nodes 3 --test-seed 1774\n\nVerdict: PASS\n"));
}

#[test]
fn a_guarantee_fails_if_another_checker_reports_it() {
    let fences = |validity, guarantee| {
        let checker = Checker { guarantee, ..Checker::new("contract", validity, "entry 320: S2: text".into()) };
        let verdict = judge(&[], &Options::default()).unwrap().with_checkers(vec![checker]);
        row(&text(&run(), &verdict, &[]), "Fence")
    };
    assert!(fences(Validity::False, Some(Invariant::S2)).starts_with("FAIL"));
    assert!(fences(Validity::Unknown, Some(Invariant::S2)).starts_with("UNKNOWN"));
    assert!(fences(Validity::True, Some(Invariant::S2)).starts_with("not checked"));
    assert!(fences(Validity::False, Some(Invariant::S3)).starts_with("not checked"));
}

#[test]
fn durability_does_not_pass_if_a_node_failed() {
    let call = r#":process 0 :f :read-shard :time 1 :value {:shard "s" :status :active :fence 0}"#;
    let ops = read_str(&format!("{{:type :invoke {call}}}\n{{:type :ok {call}}}")).unwrap();
    let durability = |system: Vec<String>| {
        let verdict = judge(&ops, &Options::default()).unwrap();
        let verdict = verdict.with_diagnostics(Diagnostics { system, ..Diagnostics::default() });
        text(&run(), &verdict, &ops)
    };
    assert!(durability(Vec::new()).lines().any(|line| line.contains("Also passed") && line.contains("Durability")));
    assert!(row(&durability(vec!["n1 exited: the store is damaged".into()]), "Durability").starts_with("UNKNOWN|1|"));
}

#[test]
fn results_are_edn() {
    let results = results_edn(&run(), &judged(&bad()));
    let op = read_str(&format!("{{:process 0 :type :ok :f :x :time 0 :value {results}}}")).unwrap().remove(0);
    assert_eq!(op.value.get("valid?"), Some(&Value::Bool(false)));
    let s2 = op.value.get("checks").and_then(|c| c.get("S2")).unwrap();
    assert_eq!(s2.get("checks"), Some(&Value::Int(1)));
    assert_eq!(s2.get("violations").unwrap().items().unwrap()[0].get("at").unwrap().to_string(), "[8 10]");
    assert_eq!(
        op.value.get("checks").and_then(|c| c.get("G1")?.get("valid?").cloned()),
        Some(Value::keyword("unknown"))
    );
}

#[test]
fn trace_omits_unneeded_indeterminate_calls() {
    let lost = |i: i64| TestStep::One(acquire("c", 2).input("op-id", format!("lost {i}")).lost().by(100 + i));
    let mut steps: Vec<TestStep> = vec![register(&[("s", None, None)]).into(), acquire("a", 1).into()];
    // One of these unanswered calls must have created fence 2.
    steps.extend((0..500).map(lost));
    steps.push(acquire("b", 3).into());
    // There was no cursor yet.
    steps.push(read_shard(Value::map([("cursor", "1f")])).into());
    let ops = history(&steps);
    let verdict = judge(&ops, &Options::default()).unwrap();
    let violation = &verdict.check(Invariant::S7).unwrap().violations[0];
    let trace = failing_trace(&ops, &verdict, Invariant::S7, violation);
    assert!(trace.fails_alone);
    let fs: Vec<&str> = trace.ops.iter().filter(|op| op.typ == OpType::Invoke).map(|op| op.f.as_str()).collect();
    assert_eq!(fs, ["acquire", "read-shard"]);
}

#[test]
fn text_and_html_count_the_same_operations() {
    let unchecked = "{:process 0 :type :invoke :f :unfinished :value nil :time 1}\n\
                     {:process 0 :type :ok :f :unfinished :value nil :time 2}\n";
    let ops = read_str(unchecked).unwrap();
    let verdict = judge(&ops, &Options::default()).unwrap();
    assert!(text(&run(), &verdict, &ops).contains("Operations: 1 (1 ok, 0 fail, 0 info)"));
    assert!(html(&run(), &verdict, &ops, &[]).contains("</small> 1: 1 ok, 0 fail, 0 info"));
}
