use super::faults::faults;
use super::*;
use crate::history::{Value, read_str};
use crate::invariants::build::*;
use crate::judge::{Diagnostics, Options, judge};
use crate::report::tests::run;

fn page(steps: &[TestStep], logs: &[NodeLog]) -> String {
    let ops = history(steps);
    let run = RunInfo { nemesis: "<none>".to_owned(), repro: "repeat --seed 7 && done".to_owned(), ..run() };
    html(&run, &judge(&ops, &Options::default()).unwrap(), &ops, logs).unwrap()
}

fn steps() -> Vec<TestStep> {
    vec![
        acquire_at("a", 1, 0, 1000).out("believed-until", 3_000_000).into(),
        TestStep::Nemesis("pause", Value::from(vec!["n1"])),
        acquire_at("b", 2, 1000, 2000).out("believed-until", 9_000_000).into(),
        TestStep::Nemesis("resume", Value::from(vec!["n1"])),
        checkpoint("a", 1, "05").into(),
    ]
}

#[test]
fn a_page_shows_leases_faults_and_violations() {
    let page = page(&steps(), &[]);
    assert!(page.starts_with("<!doctype html>") && page.ends_with("</html>\n"));
    for expected in [
        "<title>FAIL: JEPSEN REPORT — lease-exclusivity</title>",
        "<td>&lt;none&gt;",
        "<article id=violation-0>",
        "<a href=\"#violation-0\"><line class=\"violation\"",
        "fence 1 of a: granted at 0 ms, deadline 1000 ms of the lease clock",
        "b believed it held fence 2 from 4000000 to 9000000 ns, after op 3",
        "<rect class=\"fault\"",
        "<title>pause [&quot;n1&quot;]</title>",
        "latency, ms",
        "calls per second",
        "repeat --seed 7 &amp;&amp; done",
    ] {
        assert!(page.contains(expected), "{expected} is not in {page}");
    }
    assert_eq!(page.matches("<mark>").count(), 1, "the offending op is marked");
}

#[test]
fn timeline_precedes_a_collapsed_list_of_many_violations() {
    let again =
        |i: i64| TestStep::from(acquire("a", 1).input("op-id", i).out("believed-until", i64::MAX).input("worker", i));
    let steps: Vec<TestStep> = (0..300).map(again).chain([acquire("b", 3).into()]).collect();
    let page = page(&steps, &[]);
    let timeline = page.find("<svg class=\"timeline\"");
    let violations = page.find("<h2>Violations</h2>");
    assert!(timeline.is_some() && timeline < violations, "{timeline:?} {violations:?}");
    assert_eq!(page.matches("<article").count(), MAX_TRACES);
    let folded = page.split_once(" more</summary>").unwrap().1;
    assert!(folded.matches("<li id=violation-").count() > 200);
    let marks = page.matches("<line class=\"violation\"").count();
    assert!((1..=50).contains(&marks) && page.contains(" more here)</title>"), "{marks} marks");
}

#[test]
fn page_has_a_mobile_viewport_and_shows_leases_of_a_passing_run() {
    let page = page(&[acquire("a", 1).into(), acquire("b", 2).into()], &[]);
    assert!(page.contains("<meta name=viewport content=\"width=device-width\">"));
    assert!(page.contains("<details open><summary>s "), "{page}");
}

#[test]
fn page_lists_node_failures() {
    let ops = history(&[acquire("a", 1).into()]);
    let diagnostics = Diagnostics { system: vec!["n3 <ended>".to_owned()], ..Diagnostics::default() };
    let verdict = judge(&ops, &Options::default()).unwrap().with_diagnostics(diagnostics);
    let page = html(&run(), &verdict, &ops, &[]).unwrap();
    assert!(page.contains("<title>FAIL") && page.contains("<h2>Node failures</h2>"), "{page}");
    assert!(page.contains("<li>n3 &lt;ended&gt;"), "{page}");
}

#[test]
fn page_is_self_contained() {
    let page = page(&steps(), &[]).replace("http://www.w3.org/2000/svg", "");
    for outside in ["http:", "https:", "<script", "<link", "@import", "url("] {
        assert!(!page.contains(outside), "{outside}");
    }
}

#[test]
fn log_lines_near_a_violation_are_shown() {
    let lines = vec![(4_000_000, "lost <leadership>".to_owned()), (60_000_000_000, "long after".to_owned())];
    let log = NodeLog { node: "n1".to_owned(), lines };
    let page = page(&steps(), &[log]);
    assert!(page.contains("lost &lt;leadership&gt;") && !page.contains("long after"));
}

#[test]
fn a_run_without_calls_has_a_page() {
    let page = page(&[], &[]);
    assert!(page.contains("<title>UNKNOWN") && page.contains("No call received a response"));
}

#[test]
fn fault_lasts_until_its_stop_op() {
    let spans = |steps: &[&str]| -> Vec<(i64, i64)> {
        let line = |(time, step)| format!("{{:process :nemesis :type :info :time {time} :f :{step}}}\n");
        let ops = read_str(&steps.iter().enumerate().map(line).collect::<String>()).unwrap();
        faults(&ops).iter().map(|fault| (fault.from, fault.to)).collect()
    };
    // Jepsen records each step twice.
    assert_eq!(spans(&["kill", "kill", "start", "start", "skew", "start"]), [(0, 2), (4, 5)]);
    assert_eq!(spans(&[r#"pause :value [[:leader "n1"]]"#, r#"pause :value ["n3"]"#, "resume", "resume"]), [(0, 2)]);
    let both = [r#"pause :value ["n1"]"#, "pause :value {:workers [1]}", "resume", "resume :value {:workers :all}"];
    assert_eq!(spans(&both), [(0, 2), (1, 3)], "nodes and workers resume separately");
    assert_eq!(spans(&["kill", "kill :error [:no-effect]", "start-client-fault", "stop-client-fault"]), [(2, 3)]);
}
