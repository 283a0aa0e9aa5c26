use super::*;
use crate::history::Value;
use crate::invariants::build::*;
use crate::judge::{Diagnostics, Options, judge};
use crate::report::tests::run;

fn page(steps: &[TestStep], logs: &[NodeLog]) -> String {
    let ops = history(steps);
    let run = RunInfo { nemesis: "<none>".to_owned(), repro: "repeat --seed 7 && done".to_owned(), ..run() };
    html(&run, &judge(&ops, &Options::default()).unwrap(), &ops, logs)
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
fn a_timeline_spans_the_life_of_its_shard_and_not_the_whole_run() {
    let timelines = |ops: &[Op]| {
        let page = html(&run(), &judge(ops, &Options::default()).unwrap(), ops, &[]);
        page.split("<h2>").find(|section| section.starts_with("Leases")).unwrap().to_owned()
    };
    let mut steps = steps();
    let short = history(&steps);
    steps.push(TestStep::Nemesis("kill", Value::from(vec!["n1"])));
    let mut long = history(&steps);
    long.last_mut().unwrap().time = 600_000_000_000;
    assert_eq!(timelines(&short), timelines(&long));
}

#[test]
fn a_page_shows_leases_faults_and_violations() {
    let page = page(&steps(), &[]);
    assert!(page.starts_with("<!doctype html>") && page.ends_with("</html>\n"));
    for expected in [
        "<title>FAIL: JEPSEN REPORT — lease-exclusivity</title>",
        "</small> &lt;none&gt;",
        "<li id=violation-0>",
        "<a href=\"#violation-0\"><path class=\"violation\"",
        "fence 1 of a: granted at 0 ms, deadline 1000 ms of the lease clock",
        "b believed it held fence 2 from 0.004 s to 0.009 s, after op 3",
        "<rect class=\"fault\"",
        "<title>pause [&quot;n1&quot;] from 0.002 s to 0.005 s</title>",
        "latency, ms",
        "calls per second",
        "repeat --seed 7 &amp;&amp; done",
    ] {
        assert!(page.contains(expected), "{expected} is not in {page}");
    }
    assert_eq!(page.matches("<mark>").count(), 1, "the offending op is marked");
}

#[test]
fn anomalies_precede_the_timelines_and_the_earliest_have_an_excerpt() {
    let again =
        |i: i64| TestStep::from(acquire("a", 1).input("op-id", i).out("believed-until", i64::MAX).input("worker", i));
    let steps: Vec<TestStep> = (0..300).map(again).chain([acquire("b", 3).into()]).collect();
    let page = page(&steps, &[]);
    let sections =
        ["Invariants", "The whole run", "Failing operations", "Leases"].map(|title| page.find(title).unwrap());
    assert!(sections.is_sorted(), "{sections:?}");
    assert!((MAX_EXCERPTS..MAX_EXCERPTS + 3).contains(&page.matches("<article").count()));
    assert!(page.matches("<li id=violation-").count() > 200);
    let marks = page[sections[3]..].matches("<path class=\"violation\"").count();
    assert!((1..=100).contains(&marks) && page.contains(" more here)</title>"), "{marks} marks");
}

#[test]
fn the_overview_shows_the_leader_of_the_highest_term() {
    let report = |leader: &str, term: i64| {
        TestStep::from(TestCall::new("publish", Value::map([("node", "n1")])).out("leader", leader).out("term", term))
    };
    let with_leaders = page(&[report("n1", 1), report("n2", 3), report("n3", 2), acquire("a", 1).into()], &[]);
    let shown = ["n1 leads in term 1", "n2 leads in term 3", "n3 leads", "writes per second", "not record the leader"];
    assert_eq!(shown.map(|text| with_leaders.contains(text)), [true, true, false, true, false]);
    assert!(page(&steps(), &[]).contains("not record the leader"));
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
    let page = html(&run(), &verdict, &ops, &[]);
    assert!(page.contains("<title>FAIL") && page.contains("found by nodes"), "{page}");
    assert!(page.contains("<li>n3 &lt;ended&gt;"), "{page}");
}

#[test]
fn page_links_to_the_files_that_exist() {
    let folder = tempfile::tempdir().unwrap();
    let linked =
        ["elle/G1c/0.svg", "knossos/a #<1>.svg", "n1/gossip-worker.log", "n2.log", "rate.png", "timeline.html"];
    for name in linked.into_iter().chain(["certs/ca.key", ".report.html.new", "report.html"]) {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }

    let run = RunInfo { folder: Some(folder.path().display().to_string()), ..run() };
    let page = html(&run, &judge(&[], &Options::default()).unwrap(), &[], &[]);
    let mut links: Vec<&str> = page.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    links.sort_unstable();
    assert_eq!(links, linked.map(url_path));
    assert!(page.contains("\"knossos/a%20%23%3C1%3E.svg\">knossos/a #&lt;1&gt;.svg</a>"), "{page}");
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
