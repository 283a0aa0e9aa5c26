//! The three kinds of finding, on small histories.

use gossip_check::guarantees::Invariant;
use gossip_check::history::{Op, OpType, Process, Recording, Value, number};
use gossip_check::judge::{Diagnostics, Options, Validity, Verdict, judge_recording};
use gossip_check::report::{RunInfo, text};

use crate::synthetic::generate::ModelService;

const STEP: i64 = 500_000_000;

/// Sequential calls to the model, in a run with the shards `a` and `b`.
struct History {
    model: ModelService,
    ops: Vec<Op>,
}

impl History {
    fn new() -> Self {
        let mut history = History { model: ModelService::default(), ops: Vec::new() };
        history.call("create-run", "");
        history.call("register", r#":start? true :shards [{:shard "a" :end "80"} {:shard "b" :start "80"}]"#);
        history
    }

    fn invoke(&mut self, f: &str, fields: &str) -> Op {
        let number = self.ops.len() as i64;
        let value = format!(r#"{{:run "r" :op-id "{number}" {fields}}}"#).parse().unwrap();
        self.ops.push(Op::new(Process::Client(number), OpType::Invoke, f, value, number / 2 * STEP));
        self.ops.last().unwrap().clone()
    }

    fn call(&mut self, f: &str, fields: &str) -> &mut Op {
        let invocation = self.invoke(f, fields);
        self.ops.push(self.model.complete(invocation).0);
        self.ops.last_mut().unwrap()
    }

    /// A call that did not reach the log.
    fn fail(&mut self, typ: OpType, f: &str, fields: &str, reason: &str) {
        let invocation = self.invoke(f, fields);
        self.ops.push(Op { typ, ..invocation }.with_error(reason, ""));
    }

    /// Each lease has expired by the next call.
    fn grant(&mut self, shard: &str) -> &mut Op {
        self.call("acquire", &format!(r#":shard "{shard}" :worker "w" :lease-ms 100"#))
    }

    fn reuse_fence(&mut self) {
        self.grant("b");
        let second = self.grant("b");
        second.value = second.value.clone().with("fence", 1);
    }

    fn nemesis(&mut self, f: &str) {
        let time = self.ops.last().unwrap().time;
        self.ops.push(Op::new(Process::Nemesis, OpType::Info, f, Value::from(vec!["n1"]), time));
    }

    fn judge(&mut self, options: &Options) -> Verdict {
        number(&mut self.ops);
        judge_recording(&Recording { ops: self.ops.clone(), ..Recording::default() }, options)
    }
}

fn of_a_run() -> Options {
    Options { availability_of: Some(["n1", "n2", "n3"].map(String::from).into()), ..Options::default() }
}

#[test]
fn the_worst_finding_decides_and_only_missing_evidence_allows_a_repeat() {
    let line = |is_present: bool| Vec::from_iter(is_present.then(|| "finding".to_owned()));
    for ([violation, unexplained, missing], expected) in [
        ([false, false, false], (Validity::True, false)),
        ([false, false, true], (Validity::Unknown, true)),
        ([false, true, true], (Validity::Unknown, false)),
        ([true, true, true], (Validity::False, false)),
    ] {
        let [system, harness, missing_evidence] = [violation, unexplained, missing].map(line);
        let diagnostics = Diagnostics { system, harness, missing_evidence, notes: line(true), ..Default::default() };
        let verdict = History::new().judge(&of_a_run()).with_diagnostics(diagnostics);
        assert_eq!((verdict.validity, verdict.may_be_repeated()), expected);
    }
}

#[test]
fn no_unanswered_or_malformed_call_hides_a_reused_fence() {
    for (f, fields) in [
        ("claim", r#":worker "w" :lease-ms 100"#),
        ("checkpoint", r#":shard "b" :worker "w" :fence 1 :cursor "90""#),
        ("checkpoint", r#":shard "b" :worker "w" :fence 1 :cursor nil"#),
        ("split-residual", r#":shard "b" :worker "w" :fence 1 :at "90""#),
        ("set-run-limit", ":limit 1"),
        ("cancel-run", ""),
        ("delete-run", ""),
    ] {
        let mut history = History::new();
        history.fail(OpType::Info, f, fields, "deadline");
        history.reuse_fence();
        history.fail(OpType::Info, f, fields, "deadline");
        assert_eq!(history.judge(&of_a_run()).check(Invariant::S2).unwrap().validity, Validity::False, "{f} {fields}");
    }
}

#[test]
fn a_malformed_call_without_a_violation_is_an_error() {
    let mut history = History::new();
    history.fail(OpType::Info, "checkpoint", r#":shard "b" :worker "w" :fence 1"#, "deadline");
    let verdict = history.judge(&of_a_run());
    assert!(verdict.ensure_conclusive().unwrap_err().to_string().contains(":cursor is missing"));
    assert!(!verdict.may_be_repeated());
}

/// Each shard alone can have been granted to the one claim, but not both.
#[test]
fn an_undecided_response_is_unexplained_and_its_row_does_not_pass() {
    let mut history = History::new();
    history.fail(OpType::Info, "claim", r#":worker "w" :lease-ms 100"#, "deadline");
    for shard in ["a", "b"] {
        history.grant(shard);
        // The checks ignore operations that they do not know.
        history.ops.iter_mut().rev().take(2).for_each(|op| op.f = "unrelated".into());
    }
    for shard in ["a", "b", "a"] {
        history.grant(shard);
    }
    let verdict = history.judge(&of_a_run());
    assert_ne!(verdict.check(Invariant::S2).unwrap().validity, Validity::True);
    assert!(verdict.validity != Validity::True && !verdict.may_be_repeated());
}

#[test]
fn the_row_of_faults_counts_only_observed_ones() {
    for (steps, count) in [(&[][..], 0), (&["start-partition", "heal"], 0), (&["kill", "kill", "start"], 1)] {
        let mut history = History::new();
        steps.iter().for_each(|f| history.nemesis(f));
        let verdict = history.judge(&of_a_run());
        let row = verdict.check(Invariant::Faults).unwrap();
        assert_eq!((row.count, row.validity == Validity::True), (count, count > 0));
        assert_eq!(verdict.validity, Validity::True);
    }
}

#[test]
fn a_report_leads_with_the_lost_entries_and_counts_their_consequences() {
    let mut history = History::new();
    (0..5).for_each(|_| _ = history.grant("a"));
    history.model = History::new().model;
    (0..8).for_each(|_| _ = history.grant("a"));
    let verdict = history.judge(&of_a_run());
    let report = text(&RunInfo::default(), &verdict, &history.ops);
    let shown: Vec<&str> = report.lines().filter(|line| line.contains("VIOLATION")).collect();
    assert!(shown.len() == 1 && shown[0].contains("S8: acknowledged entries 3 to 7 were lost"), "{report}");
    assert!(report.contains("After the loss, the calls of "), "{report}");
    assert!(report.ends_with("Verdict: FAIL\n"));
}
