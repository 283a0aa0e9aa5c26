//! No two lines of a report disagree, whatever the checkers report.

use std::collections::BTreeSet;

use super::*;
use crate::judge::Source;

/// The result of another checker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reported {
    Pass,
    Timeout,
    /// It fails, and lists no violation.
    Failure,
    /// It blames the op with this index.
    Violation(u64),
    /// It blames that op, and then times out.
    ViolationAndTimeout(u64),
}

/// The ops of the checkpoint, which the model may reject too, and the completion of a grant.
const CHECKPOINT: [u64; 2] = [4, 5];
const GRANT: u64 = 3;

const RESULTS: [Reported; 6] = [
    Reported::Pass,
    Reported::Timeout,
    Reported::Failure,
    Reported::Violation(CHECKPOINT[0]),
    Reported::Violation(CHECKPOINT[1]),
    Reported::ViolationAndTimeout(GRANT),
];

/// The other checkers, each with the invariant that it reports.
const CHECKERS: [(&str, Invariant); 3] = [("Knossos", Invariant::L), ("Elle", Invariant::L), ("own", Invariant::S3)];

#[derive(Clone, Copy, Debug)]
struct Case {
    results: [Reported; 3],
    has_stale_write: bool,
    has_node_failure: bool,
}

impl Case {
    fn all() -> Vec<Case> {
        let mut cases = Vec::new();
        for number in 0..RESULTS.len().pow(3) {
            let results = [0, 1, 2].map(|digit| RESULTS[number / RESULTS.len().pow(digit) % RESULTS.len()]);
            for (has_stale_write, has_node_failure) in [(false, false), (false, true), (true, false), (true, true)] {
                cases.push(Case { results, has_stale_write, has_node_failure });
            }
        }
        cases
    }

    fn run(self) -> (Vec<Op>, Verdict) {
        let write = if self.has_stale_write { checkpoint("a", 1, "05") } else { checkpoint("b", 2, "05") };
        let ops = history(&[acquire("a", 1).into(), acquire("b", 2).into(), write.into()]);
        let mut verdict = judged(&ops);

        let mut checkers = Vec::new();
        for ((name, id), result) in CHECKERS.into_iter().zip(self.results) {
            if let Reported::Violation(op) | Reported::ViolationAndTimeout(op) = result {
                verdict.add_violation_of(name, id, Violation { message: "seen".into(), ops: vec![op], time: 1 });
            }
            let validity = match result {
                Reported::Pass => Validity::True,
                Reported::Timeout | Reported::ViolationAndTimeout(_) => Validity::Unknown,
                Reported::Failure | Reported::Violation(_) => Validity::False,
            };
            let guarantee = (id == Invariant::L).then_some(id);
            checkers.push(Checker { source: Source::History, guarantee, ..Checker::new(name, validity, "x".into()) });
        }

        let system = Vec::from_iter(self.has_node_failure.then(|| "n1 exited".to_owned()));
        (ops, verdict.with_checkers(checkers).with_diagnostics(Diagnostics { system, ..Diagnostics::default() }))
    }

    /// Each checker's name and status, and what it blames: a call, or else only itself.
    fn expected(self) -> Vec<(&'static str, Validity, Option<&'static str>)> {
        let of_other = |((name, _), result): ((&'static str, Invariant), Reported)| match result {
            Reported::Pass => (name, Validity::True, None),
            Reported::Timeout => (name, Validity::Unknown, None),
            Reported::Failure => (name, Validity::False, Some(name)),
            Reported::Violation(_) => (name, Validity::False, Some("checkpoint")),
            Reported::ViolationAndTimeout(_) => (name, Validity::False, Some("grant")),
        };
        let mut all: Vec<_> = CHECKERS.into_iter().zip(self.results).map(of_other).collect();
        let own = if self.has_stale_write { Validity::False } else { Validity::True };
        all.push(("wgl", own, self.has_stale_write.then_some("checkpoint")));
        all.extend(self.has_node_failure.then_some(("nodes", Validity::False, Some("nodes"))));
        all
    }
}

#[test]
fn all_lines_agree_for_every_combination_of_results() {
    for case in Case::all() {
        let (ops, verdict) = case.run();
        let report = text(&run(), &verdict, &ops);
        let has = |line: String| assert!(report.contains(&line), "{line}: {case:?}\n{report}");

        let checkers = case.expected();
        let worst = checkers.iter().map(|(_, status, _)| *status).max().unwrap();
        has(format!("Result: {}", worst.word()));
        has(format!("Verdict: {}", worst.word()));
        let words = report.split_whitespace().collect::<Vec<_>>().join(" ");
        for (name, status, _) in &checkers {
            assert!(words.contains(&format!(" {name} {}", status.word())), "{name}: {case:?}\n{report}");
        }

        let of_order = checkers.iter().filter(|(name, ..)| ["Knossos", "Elle", "wgl"].contains(name));
        let valid = of_order.clone().map(|(_, status, _)| *status).max().unwrap();
        let names: Vec<&str> = of_order.clone().filter(|(_, own, _)| *own == valid).map(|(name, ..)| *name).collect();
        let count = BTreeSet::from_iter(of_order.filter_map(|(.., blamed)| *blamed)).len();
        let headline =
            format!("Valid history: {}     Checker: {}     Anomalies: {count}\n", valid.answer(), names.join(", "));
        has(headline.clone());
        assert!(row(&report, "Linearizability").starts_with(valid.word()), "{case:?}\n{report}");

        let lists_s3 = matches!(case.results[2], Reported::Violation(_) | Reported::ViolationAndTimeout(_));
        assert_eq!(row(&report, "Terminal").starts_with("FAIL"), lists_s3, "{case:?}\n{report}");
        assert_eq!(row(&report, "Fence").starts_with("FAIL"), case.has_stale_write, "{case:?}\n{report}");

        let total = BTreeSet::from_iter(checkers.iter().filter_map(|(.., blamed)| *blamed)).len();
        assert_eq!(report.contains(&format!("Other checks found {} ", total - count)), total > count, "{report}");
        assert!(report.lines().count() <= 70, "{report}");

        let page = html(&run(), &verdict, &ops, &[]);
        assert!(page.contains(&headline) && page.matches("<article").count() == total, "{case:?}\n{page}");
        for (name, status, _) in &checkers {
            assert!(page.contains(&format!("<th>{name}<td class={}>", status.word())), "{name}: {case:?}");
        }

        let results: Value = results_edn(&run(), &verdict).parse().unwrap();
        let linearizability = results.get("linearizability").unwrap();
        assert_eq!(Validity::of_result(linearizability), Some(valid), "{case:?}");
        assert!(names.contains(&linearizability.get("checker").and_then(Value::as_str).unwrap()), "{case:?}");
    }
}

#[test]
fn one_call_is_one_anomaly_with_all_its_checkers() {
    let results = [Reported::Violation(CHECKPOINT[0]), Reported::Violation(CHECKPOINT[1]), Reported::Pass];
    let (ops, mut verdict) = Case { results, has_stale_write: true, has_node_failure: false }.run();
    let report = text(&run(), &verdict, &ops);
    assert!(report.contains("Anomaly 1 of 1 at 0.005 s, found by wgl, Knossos, Elle:"), "{report}");
    assert_eq!(report.matches("VIOLATION").count(), 1, "{report}");

    for message in ["5 is lost", "6 is lost"] {
        let violation = Violation { message: message.into(), ops: CHECKPOINT.into(), time: 1 };
        verdict.add_violation_of("own", Invariant::S8, violation);
    }
    let report = text(&run(), &verdict, &ops);
    assert!(report.contains("Anomaly 1 of 1") && report.contains("S8: 5 is lost (and 1 more)\n"), "{report}");
}

#[test]
fn a_finding_of_another_invariant_is_not_credited_to_the_model() {
    let ops = history(&[
        acquire_at("a", 1, 0, 1000).out("believed-until", 9_000_000).into(),
        acquire_at("b", 2, 1000, 2000).out("believed-until", 9_000_000).into(),
    ]);
    let report = lines(&ops).join("\n");
    for line in ["Valid history: yes     Checker: wgl     Anomalies: 0", "found by invariants:", "wgl            PASS"]
    {
        assert!(report.contains(line), "{line}: {report}");
    }
    let marked = report.lines().take_while(|line| !line.contains("↑ VIOLATION S1")).last().unwrap();
    assert!(marked.contains(":ok     acquire s b"), "the mark follows the call's completion: {report}");
}

#[test]
fn a_wrong_response_is_an_anomaly_even_if_its_invariant_is_not_selected() {
    let ops = bad();
    let report = text(&run(), &judge(&ops, &Options::only(Invariant::G1)).unwrap(), &ops);
    assert!(report.contains("Valid history: no     Checker: wgl     Anomalies: 1"), "{report}");
}
