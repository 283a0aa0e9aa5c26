//! A stored fault schedule, as `--schedule` reads it.

#![no_main]

use std::fs;

use gossip_fuzz::scratch;
use gossip_testkit::schedule::{Nemesis, Planner, Schedule, Shape, node_name};

gossip_fuzz::target!();

const SHAPE: Shape = Shape { nodes: 5, workers: 10, time_limit_ms: 15_000, lease_ms: 2_000 };

fn read(bytes: &[u8]) -> Option<Schedule> {
    let path = scratch().join("schedule.edn");
    fs::write(&path, bytes).expect("a writable folder");
    let nodes: Vec<String> = (0..SHAPE.nodes).map(node_name).collect();
    Schedule::read(&path, &nodes, SHAPE.workers).ok()
}

fn run(input: &[u8]) -> bool {
    let Some(schedule) = read(input) else { return false };
    schedule.nemesis().name();
    schedule.beginnings();
    // A run stores its schedule again, and that copy must repeat it.
    assert_eq!(read(schedule.to_edn().as_bytes()), Some(schedule));
    true
}

fn seeds() -> Vec<Vec<u8>> {
    let planner = Planner::default();
    let nemeses = Nemesis::matrix().chain([Nemesis::Upgrade]);
    let planned = nemeses.zip(0..).map(|(nemesis, seed)| planner.build(nemesis, seed, SHAPE).to_edn());
    let custom = r#"[{:at 1 :f :custom :value {:name "restart" :round 0 :nodes ["n1"] :effects []}}]"#;
    planned.chain([custom.into()]).map(String::into_bytes).collect()
}
