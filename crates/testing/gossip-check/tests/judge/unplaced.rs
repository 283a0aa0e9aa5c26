//! A call that the replay cannot place affects only its own run.

use gossip_check::guarantees::Invariant::{self, S1};
use gossip_check::history::read_str;
use gossip_check::judge::{Options, Validity, Verdict, judge};
use gossip_check::report::{self, RunInfo};

/// Calls that do not overlap. Call N is log entry N, at 10 N ms of the lease clock.
#[derive(Default)]
struct History {
    text: String,
    entries: u64,
}

impl History {
    fn add(&mut self, run: &str, f: &str, request: &str, completion: impl Fn(u64) -> (&'static str, String)) {
        self.entries += 1;
        let entry = self.entries;
        let op = format!(r#":process {entry} :f :{f} :time {entry}0000000"#);
        let value = format!(r#":value {{:run "{run}" :op-id "{entry}" {request}"#);
        let (kind, rest) = completion(entry);
        self.text += &format!("{{:type :invoke {op} {value}}}}}\n{{:type :{kind} {op} {value} {rest}}}\n");
    }

    fn ok(&mut self, run: &str, f: &str, request: &str, response: &str) {
        let log = |entry| format!(":log {{:index {entry} :effect {entry} :clock {entry}0}}");
        self.add(run, f, request, |entry| ("ok", format!("{response}}} {}", log(entry))));
    }

    fn create(&mut self, run: &str) {
        self.ok(run, "create-run", "", &view("open", 0));
    }

    /// The run's only shard has the run's name.
    fn register(&mut self, run: &str) {
        self.ok(run, "register", &format!(r#":shards [{{:shard "{run}"}}] :start? true"#), &view("active", 1));
    }

    fn grant(&mut self, run: &str, fence: u64) {
        let granted = 10 * (self.entries + 1);
        let lease = format!(":fence {fence} :granted {granted} :deadline {}", granted + 2_000);
        self.ok(run, "acquire", &acquisition(run, "a"), &lease);
    }

    /// A second worker writes while the first lease is live. Its grant had no response.
    fn write_as_second_holder(&mut self, run: &str) {
        self.add(run, "acquire", &acquisition(run, "b"), |_| ("info", "}".to_owned()));
        self.ok(run, "checkpoint", &format!(r#":shard "{run}" :worker "b" :fence 2 :cursor "20""#), "");
    }

    fn verdict(&self) -> Verdict {
        judge(&read_str(&self.text).unwrap(), &Options::default()).unwrap()
    }
}

fn view(status: &str, active: u64) -> String {
    format!(":status :{status} :roots {active} :counts {{:active {active} :parked 0 :done 0 :split 0 :cancelled 0}}")
}

fn acquisition(shard: &str, worker: &str) -> String {
    format!(r#":shard "{shard}" :worker "{worker}" :lease-ms 2000"#)
}

fn with_held_shard(run: &str) -> History {
    let mut history = History::default();
    history.create(run);
    history.register(run);
    history.grant(run, 1);
    history
}

fn note(verdict: &Verdict) -> &str {
    verdict.linearizability().note.as_deref().unwrap()
}

fn violated(verdict: &Verdict) -> Vec<Invariant> {
    verdict.violations().map(|(id, _)| id).collect()
}

#[test]
fn a_workloads_own_run_is_named_and_the_others_are_replayed() {
    let mut history = with_held_shard("main");
    history.ok("own", "cancel-run", "", ":status :cancelled");
    let verdict = history.verdict();
    assert_eq!((verdict.validity, verdict.is_replayed), (Validity::True, true));
    assert!(note(&verdict).contains("own (the cancel-run at op 7 is about a run whose creation"), "{}", note(&verdict));

    let rejection = |entry| format!(r#"}} :error [:run-ended ""] :log {{:index {entry} :effect 0 :clock {entry}0}}"#);
    history.add("ended", "cancel-run", "", |entry| ("fail", rejection(entry)));
    assert_eq!(history.verdict().validity, Validity::True);

    history.write_as_second_holder("main");
    assert_eq!(history.verdict().validity, Validity::False);
}

#[test]
fn a_response_without_a_log_index_is_named_and_does_not_pass() {
    let mut history = with_held_shard("side");
    history.add("side", "cancel-run", "", |_| ("ok", ":status :cancelled}".to_owned()));
    history.ok("side", "delete-run", "", "");
    // The deletion has raised the first fence.
    history.create("main");
    history.register("main");
    history.grant("main", 3);

    let verdict = history.verdict();
    assert_eq!(verdict.validity, Validity::Unknown);
    assert!(!verdict.may_be_repeated());
    assert!(note(&verdict).contains("side (the cancel-run at op 7 has no log index)"), "{}", note(&verdict));

    // The run that was left out may have had splits.
    let report = report::text(&RunInfo::default(), &verdict, &read_str(&history.text).unwrap());
    assert!(!report.contains("no shard was split"), "{report}");
    assert!(report.contains("outside the runs that the replay left out"), "{report}");
}

#[test]
fn the_search_finds_a_second_holder_whose_grant_had_no_response() {
    let mut history = History::default();
    history.register("own");
    history.grant("own", 1);
    assert_eq!(history.verdict().validity, Validity::Unknown);

    history.write_as_second_holder("own");
    assert_eq!(violated(&history.verdict()), [S1]);
}

#[test]
fn a_lease_whose_grant_had_no_response_stays_expired() {
    let verdict_after = |is_expired: bool| {
        let mut history = History::default();
        history.create("main");
        history.register("main");
        history.add("main", "acquire", r#":shard "main" :worker "a" :lease-ms 100"#, |_| ("info", "}".to_owned()));
        // The lease may end at any time from 120 to 230 ms.
        history.entries = 12;
        let write = r#":shard "main" :worker "a" :fence 1 :cursor "20""#;
        history.ok("main", "checkpoint", write, "");
        if is_expired {
            let log = |entry| format!(":log {{:index {entry} :effect 0 :clock {entry}0}}");
            history.add("main", "checkpoint", write, |entry| {
                ("fail", format!(r#"}} :error [:lease-expired ""] {}"#, log(entry)))
            });
        }
        history.ok("main", "checkpoint", write, "");
        history.verdict()
    };
    assert_eq!(verdict_after(false).validity, Validity::True);
    assert_eq!(violated(&verdict_after(true)), [S1]);
}
