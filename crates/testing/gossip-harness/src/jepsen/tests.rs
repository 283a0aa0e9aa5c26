use super::*;

const HISTORY: &str = r#"{:process 0 :type :invoke :f :register :value {:run "r" :shards [{:shard "s" :start nil :end nil}]} :time 1}
{:process 0 :type :ok :f :register :value {:run "r" :shards [{:shard "s" :start nil :end nil}]} :time 2}
"#;

/// The report and the verdict of a run whose `run.edn` ends with this text.
fn judged(more: &str) -> (String, String) {
    let (report, verdict, _) = judged_with(Some(HISTORY), more);
    (report, verdict)
}

fn judged_with(history: Option<&str>, more: &str) -> (String, String, RunResult) {
    let folder = tempfile::tempdir().unwrap();
    let workload = if more.contains(":criteria") { "full-lifecycle-in-clojure" } else { "full-lifecycle" };
    let note = format!(
        "{{:workload {workload:?} :nemesis \"kill-random-node\" :nodes [\"a\"] :seed 7 :concurrency 3 :digest \"d\" \
             :command \"lein run test\" {more}}}"
    );
    history.inspect(|history| fs::write(folder.path().join("history.edn"), history).unwrap());
    fs::write(folder.path().join(NOTE), note).unwrap();
    let starved = r#"[{"from_ms": 1000, "to_ms": 9000, "slowdown": 4, "stalls": [[1000, 9000]]}]"#;
    fs::write(folder.path().join(starvation::FILE), starved).unwrap();
    let code = judge(folder.path()).unwrap();
    let read = |name| fs::read_to_string(folder.path().join(name)).unwrap();
    assert_eq!(code == 1, read("verdict.edn").starts_with("{:valid? false"), "the exit code reports the verdict");
    assert!(read("report.html").contains("full-lifecycle"));
    (read("report.txt"), read("verdict.edn"), serde_json::from_str(&read(result::FILE)).unwrap())
}

#[test]
fn findings_of_other_checkers_fail_the_run_and_appear_under_the_matching_check() {
    assert!(judged("").0.contains("Result: UNKNOWN"));
    for (id, row) in [("S1", "↑ VIOLATION S1: seen"), ("L", "Valid history: no"), ("node", "VIOLATION node: seen")] {
        let (report, verdict) = judged(&format!(":found [{{:id {id:?} :message \"seen\" :at [1]}}]"));
        assert!(report.contains("Result: FAIL") && report.contains(row) && report.contains("seen"), "{report}");
        assert!(verdict.contains("seen"), "{verdict}");
    }
    assert!(judged(":violations [\"n1 ended by itself\"]").0.contains("Result: FAIL"));
    assert!(judged(":doubts [\"no log of n1\"]").0.contains("no log of n1"));
}

#[test]
fn only_the_id_of_a_violation_selects_its_row() {
    for (id, property) in [(":S2", "fences"), (":s2", "fences"), ("S2", "fences"), (":G2", "gossip-speed")] {
        let checker = format!(r#"{{:name "own" :valid? false :detail "S3: 4 checks" :violated [{id}]}}"#);
        let (_, _, result) = judged_with(Some(HISTORY), &format!(":found [{{:id {id}}}] :checkers [{checker}]"));
        assert_eq!(result.failed_properties, [property]);
        assert_eq!(result.violated_by_checker["own"], [id.trim_start_matches(':')]);
    }
}

#[test]
fn a_crashed_checker_with_the_name_of_the_built_in_one_is_unexplained() {
    let (_, _, result) = judged_with(Some(HISTORY), r#":checkers [{:name :wgl :valid? :unknown :detail "crashed"}]"#);
    assert_eq!(result.unexplained, ["wgl unknown: crashed"]);
}

#[test]
fn a_violation_with_an_id_of_its_own_has_a_trace() {
    let (report, _) = judged(r#":found [{:id "P1" :message "seen" :at [1]}]"#);
    assert!(report.contains(":ok     register r\n    ↑ VIOLATION W: P1: seen"), "{report}");
    assert!(!report.contains("Node failures"), "{report}");
}

#[test]
fn each_checker_is_listed_and_can_fail_the_run() {
    let checkers = r#":checkers [{:name "Knossos" :valid? false :detail "2 shards"} {:name "Elle" :valid? :unknown :detail "timed out"}]"#;
    let (report, _, result) = judged_with(Some(HISTORY), checkers);
    for line in
        ["Result: FAIL", "  Knossos        FAIL     2 shards", "  Elle           UNKNOWN  timed out", "\n  wgl "]
    {
        assert!(report.contains(line), "{report}");
    }
    assert!(result.reasons.contains(&"Elle unknown: timed out".to_owned()), "{result:?}");
}

#[test]
fn the_result_names_the_checkers_that_failed_on_their_own() {
    let failed = |more: &str| judged_with(Some(HISTORY), more).2.failed_checkers;
    let checkers = r#":checkers [{:name :watches :valid? false :detail ""} {:name "Elle" :valid? true :detail ""}]"#;
    let found = r#":found [{:id "S1" :message "seen" :at [1] :checker :watches}]"#;
    assert_eq!(failed(""), [""; 0]);
    assert_eq!(failed(&format!("{checkers} {found}")), ["watches"]);
    assert_eq!(failed(&format!(r#"{checkers} :violations ["n1 ended by itself"]"#)), ["watches", "nodes"]);
    let grant = |fence: u32| {
        let request =
            format!(r#":process 0 :f :acquire :time 3 :value {{:shard "s" :worker "w{fence}" :op-id "{fence}""#);
        format!("{{:type :invoke {request}}}}}\n{{:type :ok {request} :fence {fence}}}}}\n")
    };
    assert_eq!(judged_with(Some(&(grant(2) + &grant(1))), "").2.failed_checkers, ["wgl"]);
}

#[test]
fn a_violation_is_credited_to_its_checker() {
    let row = |name: &str, id: &str| format!(r#"{{:name "{name}" :valid? false :detail "" :violated ["{id}"]}}"#);
    let checkers = [row("Clojure S1-S4", "S2"), row("set", "S2")].concat();
    for (found, expected) in
        [(r#":id "S2" :message "lost" :checker "set""#, "set"), (r#":id "S6" :message "n1 does not serve""#, "harness")]
    {
        let (report, _) = judged(&format!(":checkers [{checkers}] :found [{{{found} :at [1]}}]"));
        assert!(report.contains(&format!("at 0.000 s, found by {expected}:")), "{report}");
    }
}

#[test]
fn notes_of_the_suite_are_in_the_text_report() {
    assert!(judged(r#":notes ["a connection was lost"]"#).0.contains("Notes:\n  a connection was lost\n"));
}

#[test]
fn the_result_counts_the_checks_of_linearizability() {
    let request = r#":process 0 :f :acquire :time 3 :value {:run "r" :shard "s" :worker "w" :op-id "1""#;
    let history = format!("{HISTORY}{{:type :invoke {request}}}}}\n{{:type :ok {request} :fence 1}}}}\n");
    let checks = judged_with(Some(&history), "").2.checks;
    assert!(checks["L"] > 0, "{checks:?}");
}

#[test]
fn run_edn_selects_the_criteria_and_whether_a_scan_is_required() {
    let reasons = |more: &str| judged_with(Some(HISTORY), more).2.reasons.join("\n");
    assert!(reasons("").contains("delete-run") && !reasons("").contains("S9"));
    let light = reasons(r#":criteria "shard-acquisition" :scan? true"#);
    assert!(light.contains("S9 unknown") && !light.contains("delete-run") && !light.contains("strand-page"), "{light}");
    assert!(judged(r#":scan-skipped "no shared folder""#).0.contains("no shared folder"));
}

#[test]
fn starvation_excuses_only_a_missed_deadline() {
    let verdict = |id: &str| {
        judged_with(Some(HISTORY), &format!(r#":zero-ms 6000 :found [{{:id "{id}" :message "seen" :at [1]}}]"#))
            .2
            .verdict
    };
    assert_eq!((verdict("S6"), verdict("S1")), (Validity::Unknown, Validity::False));
}

#[test]
fn a_crashed_run_is_retryable_only_if_nothing_points_at_the_service() {
    use Validity::{False, Unknown};
    let ssh = r#":crash "n1 is not reached" :retryable? true"#;
    for (history, note, expected) in [
        (None, ssh.to_owned(), (Unknown, true)),
        (None, r#":crash "n1 did not serve""#.to_owned(), (Unknown, false)),
        (None, format!(r#"{ssh} :violations ["n1 ended by itself"]"#), (False, false)),
        (Some(HISTORY), ssh.to_owned(), (Unknown, true)),
        (Some(HISTORY), format!(r#"{ssh} :doubts ["a command hung on n1"]"#), (Unknown, false)),
    ] {
        let (report, _, result) = judged_with(history, &note);
        assert_eq!((result.verdict, result.retryable), expected, "{report}");
        assert!(report.contains("the run crashed: n1 "), "{report}");
    }
}

#[test]
fn only_a_checker_that_had_nothing_to_check_allows_a_repeat() {
    for is_repeatable in [true, false] {
        let row = format!(r#"{{:name "Elle" :valid? :unknown :detail "why" :too-little-evidence? {is_repeatable}}}"#);
        let (_, _, result) = judged_with(Some(HISTORY), &format!(":checkers [{row}]"));
        assert_eq!(result.retryable, is_repeatable);
        assert_eq!(result.unexplained == ["Elle unknown: why"], !is_repeatable);
    }
}

#[test]
fn a_damaged_history_hides_no_violation_of_another_checker() {
    for damage in ["{:process 5 :type :ok :f :renew :value {} :time 3}", "not an op\n"] {
        let (report, _, result) = judged_with(Some(&format!("{HISTORY}{damage}")), r#":violations ["n1 ended"]"#);
        assert_eq!(result.violated, ["node"]);
        assert!(report.contains("only a part of the history was checked"), "{report}");
    }
}

#[test]
fn judging_a_run_again_keeps_the_result_file_of_a_later_run() {
    let folder = tempfile::tempdir().unwrap();
    let result_file = folder.path().join("latest.json");
    let note = format!(
        r#"{{:workload "full-lifecycle" :nemesis "none" :nodes ["n1"] :concurrency 1 :seed 1 :digest "d"
                :command "lein run test" :crash "no node started" :folder "store/1" :result-file {result_file:?}}}"#
    );
    fs::write(folder.path().join(NOTE), note).unwrap();
    let code = judge(folder.path()).unwrap();
    assert!(fs::read_to_string(&result_file).unwrap().contains("store/1"));

    fs::write(&result_file, "a later result").unwrap();
    assert_eq!(judge(folder.path()).unwrap(), code);
    assert_eq!(fs::read_to_string(&result_file).unwrap(), "a later result");
}

#[test]
fn a_missing_key_in_run_edn_is_named_in_the_error() {
    let folder = tempfile::tempdir().unwrap();
    assert!(format!("{:#}", judge(folder.path()).unwrap_err()).contains(NOTE));
    fs::write(folder.path().join(NOTE), "{:workload \"full-lifecycle\"}").unwrap();
    assert!(format!("{:#}", judge(folder.path()).unwrap_err()).contains(":nemesis is missing"));
}
