//! Runs one seed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use gossip_client::Lost;
use tokio::sync::mpsc;

use crate::adapter::{Adapter, Job, Route};
use crate::checks::{Checked, check};
use crate::cluster::Cluster;
use crate::environment::{self, Millis, NODES, TICK, WORKERS, duration, node_name, worker_name};
use crate::faults::Nemesis;
use crate::log::Log;
use crate::record::{HoldEnd, Record};
use crate::workers::{CurrentRun, work};

/// The workers finish long before this time, unless a call or a watch hangs.
const LONGEST_RUN: Millis = 60_000;

/// How often each event occurred that a sweep must reach.
pub(crate) type Coverage = BTreeMap<&'static str, usize>;

pub(crate) struct Outcome {
    pub(crate) checked: Checked,
    pub(crate) coverage: Coverage,
    record: Record,
    log: Log,
    nemesis: Nemesis,
}

pub(crate) fn run(seed: u64) -> Outcome {
    environment::install(seed);
    // Latencies are not drawn for each packet. HTTP/2 forgets cancelled streams after a real second, and then answers their late
    // frames. Those extra packets must not change the rest of the run.
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .tick_duration(duration(TICK))
        .min_message_latency(duration(TICK))
        .max_message_latency(duration(TICK))
        .simulation_duration(duration(LONGEST_RUN))
        .tcp_capacity(4_096)
        .build();
    let (mut cluster, mut nemesis) = (Cluster::new(), Nemesis::new());
    let (jobs, mut queue) = mpsc::unbounded_channel();
    for node in 0..NODES {
        let (adapter, killed) = (Adapter { node, jobs: jobs.clone() }, Rc::clone(&nemesis.killed));
        sim.host(node_name(node), move || {
            let (adapter, is_killed) = (adapter.clone(), killed.get() == Some(node));
            async move { if is_killed { std::future::pending().await } else { adapter.serve().await } }
        });
    }
    let (record, current) = (Rc::new(RefCell::new(Record::default())), CurrentRun::default());
    for worker in 0..WORKERS {
        sim.client(worker_name(worker), work(worker, Rc::clone(&record), Rc::clone(&current)));
    }
    let mut routes = Vec::new();
    let finished = loop {
        match sim.step() {
            Ok(false) => {}
            Ok(true) => break Ok(()),
            Err(error) => break Err(format!("S6: the workers did not finish: {error}")),
        }
        let now = sim.elapsed().as_millis() as Millis;
        while let Ok((node, job)) = queue.try_recv() {
            routes.push(if let Job::Mutate { route, .. } = &job { Some(*route) } else { None });
            cluster.accept(node, job);
        }
        cluster.step(now);
        nemesis.step(now, &mut sim, &mut cluster);
    };
    let (record, log) = (record.take(), cluster.log.take());
    let checked = check(&record, &log, &nemesis.outages).and(finished);
    Outcome { checked, coverage: coverage(&record, &routes), record, log, nemesis }
}

/// `routes` has each request that reached a node. A watch has no route.
fn coverage(record: &Record, routes: &[Option<Route>]) -> Coverage {
    let ends = || record.calls.iter().filter_map(|call| call.end.as_ref());
    let errors = || ends().filter_map(|end| end.outcome.as_ref().err());
    let places = || ends().filter(|end| end.outcome.is_ok()).filter_map(|end| end.place);
    let sent = |route| routes.iter().filter(|other| **other == route).count();
    let holds = |is_wanted: fn(&HoldEnd) -> bool| record.holds.iter().filter(|hold| is_wanted(&hold.end)).count();
    Coverage::from([
        ("calls", record.calls.len()),
        ("calls cancelled", record.calls.len() - ends().count()),
        ("calls with a replayed response", places().filter(|place| place.effect_index != place.index).count()),
        ("calls with an unknown outcome", errors().filter(|error| !error.definite).count()),
        ("requests forwarded", sent(Some(Route::Forwarded))),
        ("requests pipelined", sent(Some(Route::Pipelined))),
        ("guards given up", holds(|end| *end == HoldEnd::GivenUp)),
        ("guards not renewed in time", holds(|end| *end == HoldEnd::Lost(Lost::Unconfirmed))),
        ("guards rejected", holds(|end| matches!(end, HoldEnd::Lost(Lost::Refused(_))))),
        ("watched changes", record.watches.iter().map(|watch| watch.seen.len()).sum()),
        ("watches resumed", sent(None).saturating_sub(record.watches.len())),
    ])
}

impl Outcome {
    /// Every fault, log entry, call, guard and watch, in the order of their start.
    pub(crate) fn trace(&self) -> String {
        let Record { calls, holds, watches } = &self.record;
        let mut lines: Vec<(Millis, String)> = Vec::new();
        lines.extend(
            self.nemesis.injected.iter().map(|(from, to, fault)| (*from, format!("Fault {fault:?} until {to}"))),
        );
        lines.extend(self.log.entries.iter().map(|(index, entry)| (entry.at, format!("{index}: {entry:?}"))));
        lines.extend(calls.iter().map(|call| (call.from, format!("{call:?}"))));
        lines.extend(holds.iter().map(|hold| (hold.from, format!("{hold:?}"))));
        lines.extend(watches.iter().map(|watch| (watch.from, format!("{watch:?}"))));
        lines.sort_by_key(|(at, _)| *at);
        lines.iter().map(|(at, line)| format!("{at:>6} {line}\n")).collect()
    }
}
