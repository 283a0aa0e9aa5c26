//! The contract's coverage table.

use gossip_check::history::read_str;
use gossip_testkit::record::coverage::{self, Coverage, EXCEPTIONS};
use gossip_testkit::record::events::Counts;
use gossip_testkit::record::recorder::Recorder;

#[test]
fn the_table_has_every_rpc_and_reason_and_only_exceptions_may_be_missing() {
    let missing = coverage::missing(&Counts::new());
    assert!(["RunService/WatchRun", "LockService/Lock", "WRONG_RUN_KIND"].iter().all(|name| missing.contains(name)));
    assert_eq!(missing.len() + EXCEPTIONS.len(), coverage::entries().count(), "an exception names no entry");

    let mut counts: Counts = missing.iter().map(|name| ((*name).to_owned(), 1)).collect();
    assert_eq!(coverage::missing(&counts), [""; 0]);
    counts.insert("NOT_OWNER".into(), 0);
    assert_eq!(coverage::missing(&counts), ["NOT_OWNER"]);
}

#[test]
fn an_rpc_counts_only_during_a_fault() {
    let coverage = Coverage::new(Recorder::start());
    coverage.checked("LockService/Lock");
    let counted = |history: &str| coverage.counts(&read_str(history).unwrap()).into_keys().collect::<Vec<_>>();
    let kill = |time: i64| format!("{{:process :nemesis :type :info :f :kill :value [\"n1\"] :time {time}}}");
    assert_eq!(counted(&kill(0)), ["LockService/Lock"]);
    assert_eq!(counted(&kill(1 << 60)), [""; 0]);
    let failed =
        |reason: &str| format!("{{:process 0 :type :fail :f :renew :value nil :error [:{reason} \"\"] :time 1}}");
    assert_eq!(counted(&failed("not-leader")), ["NOT_LEADER"]);
    assert_eq!(counted(&failed("lease-expired")), [""; 0]);
}
