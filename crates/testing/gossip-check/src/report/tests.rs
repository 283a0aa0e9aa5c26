use super::*;
use crate::history::{Op, OpType, Value, read_str};
use crate::invariants::Invariant;
use crate::invariants::build::*;
use crate::judge::{Checker, Diagnostics, Linearizability, Options, RequiredEvent, Validity, Verdict, judge};

pub(super) fn run() -> RunInfo {
    RunInfo {
        title: "JEPSEN REPORT".to_owned(),
        workload: "lease-exclusivity".to_owned(),
        nemesis: "pause-random-node".to_owned(),
        nodes: vec!["n1".to_owned(), "n2".to_owned(), "n3".to_owned()],
        duration_s: 60.0,
        concurrency: 10,
        seed: 1774,
        schedule_digest: "9f3c000000000000".to_owned(),
        repro: "gossip-verify test --nodes 3 --test-seed 1774".to_owned(),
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
    let found = Linearizability {
        validity: Validity::False,
        checker: "wgl".to_owned(),
        count: 1,
        anomalies: vec![],
        note: None,
    };
    judge(ops, &Options::default()).unwrap().with_linearizability(found)
}

fn lines(ops: &[Op]) -> Vec<String> {
    text(&run(), &judged(ops), ops).lines().map(str::to_owned).collect()
}

#[test]
fn long_seed_is_separated_from_the_next_column() {
    let ops = [];
    let report = text(&RunInfo { seed: i64::MAX as u64, ..run() }, &judged(&ops), &ops);
    assert!(report.contains("Seed: 9223372036854775807  Schedule: 9f3c"), "{report}");
}

#[test]
fn report_header_has_the_standard_layout() {
    let expected = [
        "JEPSEN REPORT — lease-exclusivity",
        "═════════════════════════════════",
        "Nodes: 3            Duration: 60.0s        Concurrency: 10",
        "Operations: 5 (5/0/0)                      Nemesis: pause-random-node",
        "Result: FAIL        Seed: 1774             Schedule: 9f3c000000000000",
        "",
        "Linearizability:",
        "  Valid history: no     Checker: wgl     Anomalies: 1",
        "Invariant checks:",
        "┌──────────────────────────────┬────────┬────────┐",
        "│ Invariant                    │ Status │ Checks │",
        "├──────────────────────────────┼────────┼────────┤",
        "│ Lease exclusivity (S1)       │ PASS   │      4 │",
        "│ Fence monotonicity (S2)      │ FAIL   │      4 │",
    ];
    assert_eq!(lines(&bad())[..14], expected);
}

#[test]
fn check_without_comparisons_does_not_pass() {
    assert!(lines(&bad()).contains(&"│ Gossip convergence (G1)      │ -      │      0 │".to_owned()));
    let options = Options {
        required: [Invariant::G1].into(),
        must_happen: vec![RequiredEvent::fault("kill")],
        ..Options::default()
    };
    let ops = bad();
    let report = text(&run(), &judge(&ops[..6], &options).unwrap(), &ops[..6]);
    assert!(report.contains("│ Gossip convergence (G1)      │ UNKN   │      0 │"), "{report}");
    assert!(report.contains("│ Faults took effect (F)       │ UNKN   │      0 │"), "{report}");
    assert!(report.contains("Result: UNKNOWN"), "{report}");
    assert!(report.contains("  Faults took effect (F): no kill took effect\n"), "{report}");
    assert!(report.contains("  Gossip convergence (G1): required, but there was nothing to check\n"), "{report}");
}

#[test]
fn trace_is_small_and_marks_the_offending_op() {
    let lines = lines(&bad());
    let trace: Vec<&String> =
        lines.iter().skip_while(|l| *l != "Failing operations:").skip(1).take_while(|l| l.starts_with("  ")).collect();
    assert_eq!(trace.len(), 5, "two calls and the fault: {trace:#?}");
    assert_eq!(trace[0], "  t=0.0s NEMESIS pause [\"n1\"]");
    assert_eq!(trace[1], "  t=0.0s :invoke acquire s b");
    assert!(trace[4].contains("← VIOLATION S2: shard s: no linearization explains the checkpoint"));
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
    let trace = failing_trace(&ops, &verdict, "S7", violation);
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
    assert!(report.contains("VIOLATION S1") && report.contains("(excerpt:"), "{report}");
}

#[test]
fn passing_run_has_no_trace() {
    let ops = history(&[acquire("a", 1).into(), acquire("b", 2).into()]);
    let report = text(&run(), &judge(&ops, &Options::default()).unwrap(), &ops);
    assert!(!report.contains("Failing operations") && !report.contains("Notes"));
    assert!(report.ends_with("Reproduction:\n  gossip-verify test --nodes 3 --test-seed 1774\n"));
}

#[test]
fn every_violation_is_listed_unless_results_are_stored() {
    let again = |i: i64| TestStep::from(acquire("a", 1).input("op-id", i).input("shard", i / 2));
    let ops = history(&(0..60).map(again).collect::<Vec<_>>());
    let verdict = judge(&ops, &Options::default()).unwrap();
    let all = verdict.violations().count();
    let named = |stored| {
        let report = text(&RunInfo { stored, ..run() }, &verdict, &ops);
        let others = report.lines().skip_while(|line| *line != "Other violations:").skip(1);
        let named = others.take_while(|line| line.starts_with("  ")).filter(|line| line.contains(" at op ")).count();
        (named, report.contains(" more in results.edn)"))
    };
    assert!(all > 25, "{all}");
    assert_eq!(named(false), (all - 1, false));
    let ids: std::collections::BTreeSet<&str> = verdict.violations().map(|(id, _)| id).collect();
    assert_eq!(named(true), (ids.len() - 1, true));
}

#[test]
fn results_are_edn() {
    let results = results_edn(&run(), &judged(&bad()));
    let op = read_str(&format!("{{:process 0 :type :ok :f :x :time 0 :value {results}}}")).unwrap().remove(0);
    assert_eq!(op.value.get("valid?"), Some(&Value::Bool(false)));
    let s2 = op.value.get("checks").and_then(|c| c.get("S2")).unwrap();
    assert_eq!(s2.get("checks"), Some(&Value::Int(4)));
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
    let trace = failing_trace(&ops, &verdict, "S7", violation);
    assert!(trace.fails_alone);
    let fs: Vec<&str> = trace.ops.iter().filter(|op| op.typ == OpType::Invoke).map(|op| op.f.as_str()).collect();
    assert_eq!(fs, ["acquire", "read-shard"]);
}

#[test]
fn a_failed_run_never_reports_zero_anomalies() {
    let ops = history(&[acquire("a", 1).into()]);
    let verdict = judge(&ops, &Options::default()).unwrap();
    assert!(text(&run(), &verdict, &ops).contains("Anomalies: 0"));
    let diagnostics = Diagnostics { system: vec!["n1 crashed".into(), "n2 crashed".into()], ..Diagnostics::default() };
    assert!(text(&run(), &verdict.clone().with_diagnostics(diagnostics), &ops).contains("Anomalies: 2"));
    let knossos = Checker { name: "Knossos".into(), validity: Validity::False, detail: "3 <shards>".into() };
    let verdict = verdict.with_checkers(vec![knossos]);
    let report = text(&run(), &verdict, &ops);
    for line in ["Result: FAIL", "Anomalies: 1", "Checkers:\n  Knossos        FAIL     3 <shards>\n"] {
        assert!(report.contains(line), "{report}");
    }
    assert!(html(&run(), &verdict, &ops, &[]).unwrap().contains("Knossos<td class=FAIL>FAIL<td>3 &lt;shards&gt;"));
}

#[test]
fn text_and_html_count_the_same_operations() {
    let unchecked = "{:process 0 :type :invoke :f :unfinished :value nil :time 1}\n\
                     {:process 0 :type :ok :f :unfinished :value nil :time 2}\n";
    let ops = read_str(unchecked).unwrap();
    let verdict = judge(&ops, &Options::default()).unwrap();
    assert!(text(&run(), &verdict, &ops).contains("Operations: 1 (1/0/0)"));
    assert!(html(&run(), &verdict, &ops, &[]).unwrap().contains("<td>1: 1 ok, 0 fail, 0 info"));
}
