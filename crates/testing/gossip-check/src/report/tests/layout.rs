//! The order and the size of the text report.

use super::*;
use crate::availability::Recovery;

fn passing() -> Vec<Op> {
    history(&[acquire("a", 1).into(), acquire("b", 2).into()])
}

#[test]
fn the_sections_and_the_first_rows_are_in_order() {
    let report = lines(&bad()).join("\n");
    let parts = [
        "JEPSEN REPORT",
        "Result: FAIL",
        "First finding:",
        "Linearizability:",
        "Valid history: no",
        "│ Lease exclusivity (S1)",
        "│ Fence monotonicity (S2)",
        "│ Terminal irreversibility (S3)",
        "│ Shard coverage (S4)",
        "│ Linearizability (L)",
        "Failing operations:",
        "Reproduction:",
        "Verdict: FAIL",
    ];
    assert!(parts.map(|part| report.find(part).unwrap()).is_sorted(), "{report}");
}

#[test]
fn a_passing_report_fits_a_screen_and_the_html_has_the_rest() {
    let ops = passing();
    let long = |name: &str, number: usize| format!("{name}-{number} {}", "word ".repeat(30));
    for count in [0, 3, 20] {
        let checkers = (0..count).map(|n| Checker::new(&format!("checker-{n}"), Validity::True, long("detail", n)));
        let notes = (0..count).map(|n| long("note", n)).collect();
        let diagnostics = Diagnostics { notes, measurements: vec!["a figure".into()], ..Diagnostics::default() };
        let verdict = judged(&ops).with_checkers(checkers.collect()).with_diagnostics(diagnostics);
        let run = RunInfo { nemesis: "kill,".repeat(20), folder: Some("folder/".repeat(20)), ..run() };

        let report = text(&run, &verdict, &ops);
        assert!(report.lines().count() <= 45 && report.ends_with("Verdict: PASS\n"), "{report}");
        assert!(report.lines().all(|line| line.chars().count() <= 100), "{report}");

        let page = html(&run, &verdict, &ops, &[]);
        assert!(page.contains("a figure") && !report.contains("a figure"));
        for n in 0..count {
            assert!(page.contains(&long("note", n)) && page.contains(&long("detail", n)));
            assert!(report.contains(&format!("checker-{n} ")), "{report}");
        }
    }
}

#[test]
fn the_report_of_a_long_history_file_has_one_line_for_each_kind_of_fault() {
    let ops = passing();
    let mut verdict = judged(&ops);
    let recovery = |second: i64| {
        let time = Some(second * 1_000_000_000);
        Recovery { fault: "kill".into(), nodes: vec!["n1".into()], from: 0, outage: 0, time }
    };
    verdict.availability.recoveries = (1..=200).map(recovery).collect();

    let report = text(&RunInfo::default(), &verdict, &ops);
    assert!(report.lines().count() <= 45, "{report}");
    assert!(report.contains("  kill: longest outage 0.000 s, longest recovery 200.000 s\n"), "{report}");
}

#[test]
fn what_did_not_pass_is_shown_however_long_it_is() {
    let ops = passing();
    let checkers = (0..60).map(|n| Checker::new(&format!("checker-{n}"), Validity::Unknown, "timed out".into()));
    let diagnostics = Diagnostics { notes: vec!["a connection was lost".into()], ..Diagnostics::default() };
    let report = text(&run(), &judged(&ops).with_checkers(checkers.collect()).with_diagnostics(diagnostics), &ops);
    assert_eq!(report.matches("UNKNOWN  timed out").count(), 60, "{report}");
    assert!(report.contains("Notes:\n  a connection was lost") && report.contains("Idempotency (S5)"), "{report}");
}

#[test]
fn the_build_line_names_a_planted_bug() {
    let ops = passing();
    let build = |repro: &str| {
        let report = text(&RunInfo { build: Some("1.0".into()), repro: repro.into(), ..run() }, &judged(&ops), &ops);
        report.lines().find(|line| line.starts_with("Build: ")).unwrap().to_owned()
    };
    assert_eq!(build("lein run test --mutant stale-read --tls"), "Build: planted bug stale-read; 1.0");
    assert_eq!(build("lein run test --bin 'a --mutant b'"), "Build: 1.0");
}

#[test]
fn faults_appear_among_the_calls_in_time_order() {
    let fault = |f, node| TestStep::Nemesis(f, Value::from(vec![node]));
    let mut ops = history(&[
        fault("kill", "n1"),
        fault("start", "n1"),
        fault("pause", "n2"),
        acquire("b", 2).into(),
        fault("resume", "n2"),
        fault("kill", "n3"),
        checkpoint("a", 1, "05").into(),
        fault("start", "n3"),
        fault("pause", "n4"),
    ]);
    ops[2..].iter_mut().for_each(|op| op.time += 10_000_000_000);
    let expected = [
        r#"   10.002 s NEMESIS: begin pause ["n2"]"#,
        r#"   10.003 s :invoke acquire s b"#,
        r#"   10.004 s :ok     acquire s b fence=2"#,
        r#"   10.005 s NEMESIS: end pause ["n2"]"#,
        r#"   10.006 s NEMESIS: begin kill ["n3"]"#,
        r#"   10.007 s :invoke checkpoint s a"#,
        r#"   10.008 s :ok     checkpoint s a"#,
    ];
    let shown: Vec<String> = lines(&ops).into_iter().filter(|line| line.starts_with("   10.")).collect();
    assert_eq!(shown.len(), expected.len(), "{shown:#?}");
    assert!(shown.iter().zip(expected).all(|(line, start)| line.starts_with(start)), "{shown:#?}");
    assert!(!lines(&ops).concat().contains("n1"), "an old fault is left out");
}

#[test]
fn a_long_excerpt_keeps_its_ends_and_the_active_faults() {
    let fault = |f, node| TestStep::Nemesis(f, Value::from(vec![node]));
    let pauses = || (0..20).flat_map(|_| [fault("pause", "n1"), fault("resume", "n1")]);
    let mut steps = vec![TestStep::from(acquire("b", 2))];
    steps.extend(pauses().chain([fault("kill", "n3")]).chain(pauses()));
    steps.push(checkpoint("a", 1, "05").into());
    let ops = history(&steps);

    let report = lines(&ops).join("\n");
    for line in [":ok     acquire s b", "more in report.html", "NEMESIS: begin kill", "↑ VIOLATION S2"] {
        assert!(report.contains(line) && report.lines().count() <= 70, "{line}: {report}");
    }
    assert_eq!(html(&run(), &judged(&ops), &ops, &[]).matches("NEMESIS:").count(), 81);
}

#[test]
fn the_earliest_anomalies_are_shown_and_the_rest_are_counted() {
    let ops = passing();
    let mut verdict = judged(&ops);
    for second in (1..500).rev() {
        let violation = Violation { message: format!("late by {second} s"), ops: Vec::new(), time: second << 30 };
        verdict.add_violation(Invariant::A1, violation);
    }
    let system = (1..=5).map(|n| format!("n{n} ended by itself")).collect();
    let verdict = verdict.with_diagnostics(Diagnostics { system, ..Diagnostics::default() });

    let report = text(&run(), &verdict, &ops);
    let shown: Vec<&str> = report.lines().filter_map(|line| line.strip_prefix("    VIOLATION A1: ")).collect();
    assert_eq!(shown, ["late by 1 s", "late by 2 s", "late by 3 s"]);
    let (_, below_header) = report.split_once("\n\n").unwrap();
    assert!(below_header.starts_with("Node failures:\n  n1 ended by itself\n"), "{report}");
    assert!(report.contains("Not shown: 498 anomalies. See report.html"), "{report}");
    assert!(row(&report, "Availability").starts_with("FAIL|499|499 anomalies"), "{report}");

    let without_html = text(&RunInfo { stored: false, ..run() }, &verdict, &ops);
    assert_eq!(without_html.matches("\n  A1: late by").count(), 499);
}
