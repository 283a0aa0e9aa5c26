//! One response that reveals the effects of many unanswered calls.

use gossip_check::history::read_str;
use gossip_check::judge::Validity;
use gossip_check::replay::replay;

use crate::synthetic::generate::under_partitions;

const SHARDS: usize = 40;
/// A log position after all unanswered calls.
const LATE: &str = ":log {:index 500 :effect 0 :clock 500}";

struct History(Vec<String>);

impl History {
    fn of_active_run() -> Self {
        let mut history = History(Vec::new());
        history.succeed("create-run", "", &run_state("open", 0, 0), 1);
        let specs: String = (0..SHARDS).map(|shard| format!("{{{}}}", spec(shard))).collect();
        history.succeed("register", &format!(":shards [{specs}] :start? true"), &run_state("active", SHARDS, 0), 2);
        history
    }

    fn call(&mut self, f: &str, request: &str, response: &str, outcome: &str) {
        self.attempt(self.0.len(), f, request, response, outcome);
    }

    fn attempt(&mut self, op_id: usize, f: &str, request: &str, response: &str, outcome: &str) {
        let number = self.0.len();
        let op = format!(
            r#":process {number} :f :{f} :time {number}000000000 :value {{:run "r" :op-id "{op_id:032x}" {request}"#
        );
        self.0.push(format!("{{{op}}} :type :invoke}}\n{{{op} {response}}} {outcome}}}\n"));
    }

    fn succeed(&mut self, f: &str, request: &str, response: &str, index: usize) {
        self.call(f, request, response, &format!(":type :ok :log {{:index {index} :effect {index} :clock {index}}}"));
    }

    fn with_lost_grants(f: &str, count: usize) -> Self {
        let mut history = History::of_active_run();
        for shard in 0..count {
            let target = if f == "acquire" { format!(r#":shard "s{shard:02}""#) } else { String::new() };
            history.call(f, &format!(r#"{target} :worker "w{shard}" :lease-ms 5000"#), "", ":type :info");
        }
        history
    }

    fn validity(&self) -> Validity {
        replay(&read_str(&self.0.concat()).unwrap(), true).unwrap().unwrap().validity()
    }
}

fn spec(shard: usize) -> String {
    format!(r#":shard "s{shard:02}" :start "{:02x}" :end "{:02x}""#, shard + 1, shard + 2)
}

fn run_state(status: &str, active: usize, done: usize) -> String {
    let counts = format!(":active {active} :parked 0 :done {done} :split 0 :cancelled 0");
    format!(":status :{status} :roots {} :counts {{{counts}}}", active + done)
}

#[test]
fn a_read_may_show_any_number_of_lost_grants_but_none_that_nobody_requested() {
    let row = |shard| {
        format!(r#"{{{} :status :active :fence 1 :worker "w{shard}" :deadline 5100 :cursor nil}}"#, spec(shard))
    };
    let response = format!(":status :active :shards [{}]", (0..SHARDS).map(row).collect::<String>());
    for f in ["acquire", "claim"] {
        for requested in [SHARDS, SHARDS - 1] {
            let mut history = History::with_lost_grants(f, requested);
            history.call("read-run", "", &response, &format!(":type :ok {LATE}"));
            assert_eq!(history.validity() == Validity::True, requested == SHARDS, "{requested} times {f}");
        }
    }
}

#[test]
fn lost_grants_of_all_shards_explain_that_none_is_free() {
    for f in ["acquire", "claim"] {
        for requested in [SHARDS, SHARDS - 1] {
            let mut history = History::with_lost_grants(f, requested);
            let refusal = format!(":type :fail :error [:no-shard-free] {LATE}");
            history.call("claim", r#":worker "late" :lease-ms 5000"#, "", &refusal);
            assert_eq!(history.validity() == Validity::True, requested == SHARDS, "{requested} times {f}");
        }
    }
}

#[test]
fn lost_completions_of_all_shards_explain_that_their_run_completes() {
    for completed in [SHARDS, SHARDS - 1] {
        let mut history = History::with_lost_grants("acquire", SHARDS);
        for shard in 0..completed {
            history.call(
                "complete",
                &format!(r#":shard "s{shard:02}" :worker "w{shard}" :fence 1"#),
                "",
                ":type :info",
            );
        }
        history.succeed("complete-run", "", &run_state("done", 0, SHARDS), 500);
        assert_eq!(history.validity() == Validity::True, completed == SHARDS, "{completed}");
    }
}

#[test]
fn the_only_lost_grant_that_ends_before_the_next_one_is_found_among_hundreds() {
    for (shortest_lease, is_valid) in [(800, true), (5_000, false)] {
        let request = |lease_ms: u64| format!(r#":shard "s00" :worker "w" :lease-ms {lease_ms}"#);
        let mut history = History::of_active_run();
        history.call("acquire", &request(shortest_lease), "", ":type :info");
        for _ in 0..210 {
            history.call("acquire", &request(5_000), "", ":type :info");
        }
        history.call("acquire", &request(100), "", &format!(":type :fail :error [:lease-held] {LATE}"));
        let grant = r#":fence 2 :granted 1000 :deadline 1100 :start "01" :end "02" :cursor nil"#;
        history.succeed("acquire", &request(100), grant, 1_000);
        assert_eq!(history.validity() == Validity::True, is_valid, "{shortest_lease}");
    }
}

#[test]
fn the_only_lost_grant_whose_retry_was_not_rejected_is_found_among_hundreds() {
    let request = r#":shard "s00" :worker "w" :lease-ms 5000"#;
    let mut history = History::with_lost_grants("acquire", 1);
    // With this many lost calls, the op log may have evicted a grant, so a rejected retry does not rule one out.
    for _ in 0..40 {
        history.call("release", r#":shard "s00" :worker "w" :fence 9"#, "", ":type :info");
    }
    let retried = 500..710;
    for op_id in retried.clone() {
        history.attempt(op_id, "acquire", request, "", ":type :info");
    }
    for index in retried {
        let refusal = format!(":type :fail :error [:lease-held] :log {{:index {index} :effect 0 :clock {index}}}");
        history.attempt(index, "acquire", request, "", &refusal);
    }
    assert_eq!(history.validity(), Validity::True);
}

#[test]
#[ignore = "slow"]
fn long_runs_with_retries_and_late_attempts_pass() {
    for seed in 0..4 {
        let found = replay(&under_partitions(seed, 100_000), true).unwrap().unwrap();
        assert_eq!((found.broken, found.unsure), (vec![], vec![]), "seed {seed}");
    }
}
