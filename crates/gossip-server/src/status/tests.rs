//! Builds reports from the real state machine, with a controlled lease clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossip_common::job::{FORMAT, Job, Kind, Running, ShardState};
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::{
    Answer, Command, Cursor, Item, LeaseRef, Op, OpId, Range, RunId, ShardId, ShardSpec, Stamp, State, Survey,
    TenantId, WorkerId,
};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;

use super::collector::Batch;
use super::detail::{MAX_ROWS, RunDetail, Table};
use super::key_space::{Contents, MAX_CELLS};
use super::phase::{Phase, STUCK_AFTER};
use super::pool_totals::PoolTotals;
use super::report::{Problem, RunReport};

const HOUR_MS: u64 = 3_600_000;

struct Machine {
    state: State,
    index: u64,
    now: Stamp,
    /// The run that operations apply to.
    key: (TenantId, RunId),
}

impl Machine {
    fn new() -> Self {
        let mut state = State::new(Quotas::default(), Planted::NONE);
        state.set_level(Level::NEWEST);
        Machine { state, index: 0, now: Stamp(1), key: key("t", "r") }
    }

    fn apply(&mut self, op: Op) -> Answer {
        self.index += 1;
        let (tenant, run) = self.key.clone();
        self.state.apply(self.index, self.now, &Command { tenant, run, op_id: OpId(self.index.into()), op }).unwrap()
    }

    /// Creates and starts a run with the shards s0, s1, ... between consecutive boundaries.
    fn create(&mut self, metadata: Vec<u8>, boundaries: &[Vec<u8>]) {
        let spec = |(index, pair): (usize, &[Vec<u8>])| ShardSpec {
            shard: ShardId::parse("shard", &format!("s{index}")).unwrap(),
            range: Range::new(&pair[0][..], &pair[1][..]),
            metadata: Vec::new(),
        };
        self.apply(Op::CreateRun { metadata });
        // Register in reverse, so that the order of creation differs from the key order.
        self.apply(Op::RegisterShards {
            shards: boundaries.windows(2).enumerate().rev().map(spec).collect(),
            start: true,
        });
    }

    fn acquire(&mut self, shard: &str, lease_ms: u64) -> LeaseRef {
        let shard = ShardId::parse("shard", shard).unwrap();
        let worker = WorkerId::parse("worker", "w").unwrap();
        let Answer::Granted(grant) = self.apply(Op::Acquire { shard, worker, lease_ms }) else { panic!("no grant") };
        LeaseRef { shard: grant.shard, worker: grant.worker, fence: grant.fence }
    }

    fn checkpoint(&mut self, lease: &LeaseRef, key: Vec<u8>) {
        // The record of a job worker of version 0.2.
        let running = Running { worker: "w".into(), process: 1, items: 2, item: None, since_ms: None, fence: None };
        let token = ShardState { running: Some(running), ..ShardState::default() }.encode();
        self.apply(Op::Checkpoint { lease: lease.clone(), cursor: Cursor { key: key.into(), token } });
    }

    fn detail(&self) -> RunDetail {
        RunDetail::new(&self.state.freeze_run(&self.key.0, &self.key.1).unwrap(), self.now)
    }
}

fn key(tenant: &str, run: &str) -> (TenantId, RunId) {
    (TenantId::parse("tenant", tenant).unwrap(), RunId::parse("run", run).unwrap())
}

fn number(value: usize) -> Vec<u8> {
    format!("{value:08}").into_bytes()
}

fn boundaries(shards: usize) -> Vec<Vec<u8>> {
    (0..=shards).map(|index| number(index * 1_000)).collect()
}

fn names(table: &Table) -> Vec<&str> {
    table.rows.iter().map(|row| row.name.as_str()).collect()
}

fn job(items: u64) -> Job {
    Job {
        gossip_job: FORMAT,
        kind: Kind::Ids,
        items,
        input: format!("0..{items}"),
        metadata: String::new(),
        id: String::new(),
    }
}

#[test]
fn a_lease_is_stuck_only_while_it_is_live_and_its_cursor_stands_still() {
    let mut machine = Machine::new();
    machine.create(Vec::new(), &boundaries(4));
    machine.acquire("s0", HOUR_MS);
    let moving = machine.acquire("s1", HOUR_MS);
    machine.acquire("s2", 1_000);
    machine.now = machine.now.after(STUCK_AFTER.as_millis() as u64 - 1);
    machine.checkpoint(&moving, number(1_001));
    assert_eq!(machine.detail().report.problems().count(), 0);

    machine.now = machine.now.after(1);
    let detail = machine.detail();
    assert_eq!(detail.report.problems().collect::<Vec<_>>(), [Problem::Stuck(1)]);
    assert_eq!([&detail.stuck, &detail.leased, &detail.expired].map(names), [["s0"], ["s1"], ["s2"]]);

    machine.now = machine.now.after(HOUR_MS);
    assert_eq!(machine.detail().report.problems().collect::<Vec<_>>(), [Problem::NoWorkers]);
}

#[test]
fn a_job_is_counted_in_items() {
    let job = job(10_000);
    let mut machine = Machine::new();
    machine.create(job.encode(), &[0, 4_000, 4_001, 7_000, 9_000].map(|position| job.key(position)));
    let lease = machine.acquire("s0", HOUR_MS);
    machine.checkpoint(&lease, job.key(3_000));
    machine.apply(Op::Complete { lease, cursor: None });
    let lease = machine.acquire("s1", HOUR_MS);
    machine.apply(Op::Park { lease, reason: "exit code 1".into() });
    let lease = machine.acquire("s2", HOUR_MS);
    machine.checkpoint(&lease, job.key(5_001));

    let mut detail = machine.detail();
    // The last 1,000 items have no shard.
    let expected = [(Phase::Done, 5_000), (Phase::Parked, 1), (Phase::Leased, 1_999), (Phase::Waiting, 3_000)];
    assert_eq!(detail.report.progress.iter().collect::<Vec<_>>(), expected);
    for (phase, count) in expected {
        assert_eq!(detail.cells.iter().map(|cell| cell.tally[phase]).sum::<u64>(), count, "{phase:?}");
    }
    assert_eq!(detail.cells.iter().position(|cell| cell.tally[Phase::Parked] == 1), Some(MAX_CELLS * 4 / 10));
    detail.report.rate = Some(499.9);
    assert_eq!(detail.report.time_left().map(|left| left.as_secs_f64().round()), Some(10.0));

    // Only the running batch is stuck, and not the items that wait behind it.
    machine.now = machine.now.after(STUCK_AFTER.as_millis() as u64);
    let report = machine.detail().report;
    assert_eq!(report.problems().collect::<Vec<_>>(), [Problem::Parked(1), Problem::Stuck(2)]);
    assert_eq!(report.progress[Phase::Leased], 1_997);

    // The checkpoint of another kind of worker says nothing about the items.
    machine.apply(Op::Complete { lease, cursor: Some(Cursor { key: job.key(6_999).into(), token: Vec::new() }) });
    let progress = machine.detail().report.progress;
    assert_eq!((progress[Phase::Done], progress[Phase::NotRun]), (4_000, 2_999));
}

#[test]
fn runs_with_workers_come_first() {
    let mut machine = Machine::new();
    let reports = ["idle", "busy"].map(|name| {
        machine.key = key("t", name);
        machine.create(Vec::new(), &boundaries(1));
        machine.acquire("s0", if name == "busy" { HOUR_MS } else { 1_000 });
        machine.now = machine.now.after(1_000);
        machine.detail().report
    });
    assert_eq!(reports[0].problems().collect::<Vec<_>>(), [Problem::NoWorkers]);
    assert!(reports[1].display_order() < reports[0].display_order());
}

#[test]
fn skipped_items_are_not_done_and_a_paused_run_needs_no_workers() {
    let job = job(10);
    let mut machine = Machine::new();
    machine.create(job.encode(), &[0, 4, 10].map(|position| job.key(position)));
    let lease = machine.acquire("s0", HOUR_MS);
    machine.checkpoint(&lease, job.key(3));
    let shard = lease.shard.clone();
    machine.apply(Op::Park { lease, reason: String::new() });
    machine.apply(Op::Skip { shard });
    let report = machine.detail().report;
    let expected = [(Phase::Done, 3), (Phase::Skipped, 1), (Phase::Waiting, 6)];
    assert_eq!(report.progress.iter().collect::<Vec<_>>(), expected);
    assert_eq!(report.problems().collect::<Vec<_>>(), [Problem::NoWorkers]);

    machine.apply(Op::SetRunLimit { limit: Some(0) });
    let mut report = machine.detail().report;
    assert_eq!(report.problems().count(), 0);
    report.rate = Some(1.0);
    assert!(report.is_paused() && report.time_left().is_none(), "{report:?}");
}

#[test]
fn the_smallest_and_the_largest_job_are_counted_exactly() {
    for items in [1, 501, u64::MAX] {
        let job = job(items);
        let mut machine = Machine::new();
        machine.create(job.encode(), &[job.key(0), job.key(items)]);
        let detail = machine.detail();
        assert_eq!(detail.report.progress[Phase::Waiting], items);
        assert_eq!(detail.cells.iter().map(|cell| cell.tally.total()).sum::<u64>(), items);
    }
}

#[test]
fn a_large_run_has_bounded_tables_and_evenly_filled_cells() {
    const ROOTS: usize = 1_000;
    const CHILDREN: usize = 200;
    const SPLIT: usize = 100;
    let mut machine = Machine::new();
    machine.create(Vec::new(), &boundaries(ROOTS));
    for root in 0..ROOTS {
        let lease = machine.acquire(&format!("s{root}"), HOUR_MS);
        if root < SPLIT {
            let cuts = (1..CHILDREN).map(|child| number(root * 1_000 + child).into()).collect();
            machine.apply(Op::SplitReplace { lease, cuts });
        } else {
            machine.apply(Op::Park { lease, reason: String::new() });
        }
    }
    let detail = machine.detail();
    let leaves = (SPLIT * CHILDREN + ROOTS - SPLIT) as u64;
    assert_eq!(detail.report.progress.total(), leaves);
    assert_eq!(detail.parked.total, (ROOTS - SPLIT) as u64);
    assert_eq!(names(&detail.parked), (SPLIT..SPLIT + MAX_ROWS).map(|root| format!("s{root}")).collect::<Vec<_>>());

    let sizes: Vec<u64> = detail.cells.iter().map(|cell| cell.tally.total()).collect();
    assert_eq!((sizes.len(), sizes.iter().sum()), (MAX_CELLS, leaves));
    assert!(sizes.iter().all(|size| size.abs_diff(leaves / MAX_CELLS as u64) < 10), "{sizes:?}");
    assert!(matches!(&detail.cells[0].contents, Contents::Shards(_, start) if **start == *number(0)));
    assert!(detail.cells.iter().map(|cell| cell.tally[Phase::Parked] > 0).is_sorted(), "the parked shards come last");
}

#[test]
fn batches_cover_every_run_once_and_skip_unchanged_ones() {
    let mut machine = Machine::new();
    let keys: Vec<_> = (0..1_200).map(|run| key(&format!("t{}", run / 400), &format!("r{:03}", run % 400))).collect();
    for key in &keys {
        machine.key = key.clone();
        machine.apply(Op::CreateRun { metadata: Vec::new() });
    }
    let collect = |state: &State, known: &BTreeMap<_, _>| {
        let mut batches = vec![Batch::copy(state, None, known)];
        while let Some(next) = batches.last().and_then(|batch| batch.next.clone()) {
            batches.push(Batch::copy(state, Some(&next), known));
        }
        assert_eq!(batches.len(), 3);
        let copied = batches.into_iter().flat_map(|batch| batch.copied);
        copied
            .map(|run| ((run.tenant.clone(), run.summary.run.clone()), Arc::new(RunReport::new(&run, Stamp(1)))))
            .collect()
    };
    let all: Vec<_> = collect(&machine.state, &BTreeMap::new());
    assert!(all.iter().map(|(key, _)| key).eq(&keys));
    machine.apply(Op::CancelRun { reason: String::new() });
    let changed: Vec<_> = collect(&machine.state, &all.into_iter().collect());
    assert!(changed.iter().map(|(key, _)| key).eq([&machine.key]));
}

#[test]
fn locks_and_items_are_never_stuck_but_unowned_and_failing_items_are_problems() {
    let worker = WorkerId::parse("worker", "w").unwrap();
    let lease_ms = 2 * HOUR_MS;
    let mut machine = Machine::new();
    machine.apply(Op::CreatePool { metadata: Vec::new(), items: ["a", "b", "c"].map(|item| Item(item.into())).into() });
    machine.apply(Op::JoinPool { worker: worker.clone(), lease_ms, capacity: None });
    let lease = machine.acquire("a", lease_ms);
    machine.apply(Op::ReportItem { lease, reason: "exit code 1".into() });
    machine.acquire("b", lease_ms);
    machine.now = machine.now.after(HOUR_MS);
    assert_eq!(machine.detail().report.problems().collect::<Vec<_>>(), [Problem::Stuck(1), Problem::Unowned(1)]);

    machine.key = key("t", RunId::LOCKS);
    machine.apply(Op::Lock { name: Item("a <lock>".into()), worker, lease_ms, waited_ms: 0 });
    machine.now = machine.now.after(HOUR_MS);
    assert_eq!(machine.detail().leased.rows[0].item.as_deref(), Some(&b"a <lock>"[..]));
    assert_eq!((machine.detail().report.problems().count(), Survey::of(&machine.state).longest_stall), (0, None));
}

#[test]
fn a_pool_in_which_nothing_runs_always_has_a_problem() {
    let state = |machine: &Machine| {
        let PoolTotals { paused, failing } = PoolTotals::of(&Survey::of(&machine.state).pools, machine.now);
        (machine.detail().report.problems().collect::<Vec<_>>(), paused, failing)
    };
    let mut machine = Machine::new();
    machine.apply(Op::CreatePool { metadata: Vec::new(), items: vec![Item("a".into())] });
    machine.apply(Op::JoinPool { worker: WorkerId::parse("worker", "w").unwrap(), lease_ms: 5_000, capacity: None });
    let lease = machine.acquire("a", HOUR_MS);
    assert_eq!(state(&machine), (vec![], 0, 0));
    machine.now = machine.now.after(5_000);
    assert_eq!(state(&machine), (vec![Problem::Abandoned(1)], 0, 1));
    machine.apply(Op::ReportItem { lease, reason: "exit code 1".into() });
    assert_eq!(state(&machine), (vec![Problem::Stuck(1), Problem::Abandoned(1)], 0, 1));
    machine.now = machine.now.after(HOUR_MS);
    assert_eq!(state(&machine), (vec![Problem::NoWorkers], 0, 0));
    machine.apply(Op::SetRunLimit { limit: Some(0) });
    assert_eq!(state(&machine), (vec![Problem::Paused(1)], 1, 0));
}
