//! Rows that edit the evidence of a real run, on five nodes without faults.

mod calls;
mod leases;
mod nodes;

use std::fmt::Debug;
use std::ops::Range;
use std::rc::Rc;

use anyhow::Result;
use futures::FutureExt;
use gossip_check::table::Table;
use gossip_client::Error;
use tracing::level_filters::LevelFilter;

use super::calm;
use crate::checks::evidence::Evidence;
use crate::checks::own_findings;
use crate::load::shared::Shared;
use crate::operator::{await_clients, connect_workers, found_cluster, start_load};
use crate::record::{Content, ReadKind, Record};
use crate::run::run;
use crate::scenario::Extra;
use crate::world::hosts::Host;
use crate::world::incidents::Incident;
use crate::world::rules::Rule;
use crate::world::stress::{self, Stress};
use crate::world::time::{Millis, TICK, sleep, wait_for};
use crate::world::timeline::{Machine, Step};

const NODES: [usize; 5] = [0, 1, 2, 3, 4];
/// The load begins once the nodes' start excuses nothing more.
const BEFORE_LOAD: Millis = 6_000;
const SHORTEST_LOAD: Millis = 8_000;
/// The steps that are appended to the timeline, for the faults and delays that rows add.
const APPENDED: Millis = 12_000;

pub(super) fn add_rows(table: &mut Table) {
    let outcome = run(calm(NODES.len(), Extra::Floods), LevelFilter::WARN, |clusters| operate(clusters).boxed_local());
    let outcome = outcome.expect("the simulation runs");
    assert!(outcome.findings.is_empty(), "{:#?}", outcome.findings);

    let mut rows = Rows { table, original: Run::new(outcome.evidence) };
    calls::add_rows(&mut rows);
    leases::add_rows(&mut rows);
    nodes::add_rows(&mut rows);
}

/// Runs the load until the record has everything that the rows edit.
async fn operate(clusters: Vec<Rc<Shared>>) -> Result<()> {
    let shared = &clusters[0];
    Host::Operator.boot();
    found_cluster(&NODES);
    sleep(BEFORE_LOAD).await;

    stress::enable(&[Stress::SlowReaders]);
    let load = start_load(shared, &connect_workers(shared)?);
    sleep(SHORTEST_LOAD).await;
    wait_for(Millis::MAX, || is_complete(&shared.record.borrow())).await;

    stress::enable(&[]);
    shared.over.send_replace(true);
    await_clients(shared, || load.is_finished()).await?;
    shared.is_complete.set(true);
    Ok(())
}

fn is_complete(record: &Record) -> bool {
    let has = |is_wanted: fn(&Content) -> bool| record.slow_streams.iter().any(|stream| is_wanted(&stream.content));
    let has_read = |kind| record.reads.iter().any(|read| read.kind == kind && read.outcome.is_ok());
    has(|content| matches!(content, Content::Watch { .. }))
        && has(|content| matches!(content, Content::Pipeline { .. }))
        && !record.overloads.is_empty()
        && [ReadKind::Backup, ReadKind::Run].into_iter().all(has_read)
}

struct Rows<'a> {
    table: &'a mut Table,
    original: Run,
}

impl Rows<'_> {
    /// A row whose control is the run itself.
    fn rule(&mut self, rule: Rule, edit: impl Fn(&mut Run)) {
        let original = &self.original;
        self.table.rule(rule, |has_defect| original.failed_with(|run| has_defect.then(|| edit(run))));
    }

    fn limit(&mut self, limit: impl Debug, rule: Rule, sizes: [u64; 2], edit: impl Fn(&mut Run, u64)) {
        let original = &self.original;
        self.table.limit(limit, rule, sizes, |size| original.failed_with(|run| edit(run, size)));
    }

    /// A row for a rule that allows nothing further.
    fn exact(&mut self, rule: Rule, sizes: [u64; 2], edit: impl Fn(&mut Run, u64)) {
        self.limit(rule, rule, sizes, edit);
    }
}

#[derive(Clone)]
struct Run {
    evidence: Evidence,
    /// The time of the first appended step. Nothing happens from then on.
    later: Millis,
    leader: usize,
    followers: Vec<usize>,
}

impl Run {
    fn new(mut evidence: Evidence) -> Self {
        let last = evidence.timeline.last().expect("the run has steps").clone();
        let leader = last.leader.expect("the cluster has a leader");
        let followers = NODES.into_iter().filter(|node| *node != leader).collect();

        let later = last.at + TICK;
        evidence.end = later + APPENDED;
        evidence.timeline.extend((later..evidence.end).step_by(TICK as usize).map(|at| Step { at, ..last.clone() }));
        Run { evidence, later, leader, followers }
    }

    fn failed_with<T>(&self, edit: impl FnOnce(&mut Run) -> T) -> Vec<Rule> {
        let mut run = self.clone();
        edit(&mut run);
        own_findings(&run.evidence).iter().map(|finding| finding.rule).collect()
    }

    fn steps(&mut self, during: Range<Millis>) -> impl Iterator<Item = &mut Step> {
        self.evidence.timeline.iter_mut().filter(move |step| during.contains(&step.at))
    }

    fn change(&mut self, nodes: &[usize], during: Range<Millis>, change: impl Fn(&mut Machine)) {
        for step in self.steps(during) {
            nodes.iter().for_each(|node| change(&mut step.machines[*node]));
        }
    }

    fn kill_followers(&mut self, count: usize, during: Range<Millis>) {
        let killed = self.followers[..count].to_vec();
        self.change(&killed, during, |machine| {
            machine.injected.is_up = false;
            machine.injected.steady_process = None;
        });
    }

    fn delay_syncs(&mut self, nodes: &[usize], from: Millis, delay: Millis) {
        self.change(nodes, from..Millis::MAX, |machine| machine.injected.sync_delay = delay);
    }

    fn cut(&mut self, client: Host, node: usize, during: Range<Millis>) {
        self.steps(during).for_each(|step| step.faulty_links.push((client, Host::Node(node))));
    }

    fn add_incident(&mut self, at: Millis, incident: Incident) {
        self.steps(at..at + TICK).for_each(|step| step.incidents.push(incident));
    }

    /// The nodes report that they have no leader and are not ready. That is no injected fault.
    fn stop_serving(&mut self, during: Range<Millis>) {
        self.steps(during.clone()).for_each(|step| step.leader = None);
        self.change(&NODES, during, |machine| {
            machine.is_ready = false;
            machine.leads = false;
        });
    }
}

/// The first item that a row can use.
fn first<T>(items: &mut [T], is_usable: impl Fn(&T) -> bool) -> &mut T {
    items.iter_mut().find(|item| is_usable(item)).expect("the run has such an item")
}

fn error(reason: &str) -> Error {
    Error { reason: reason.into(), definite: false, retry_after: None, metadata: [].into(), message: String::new() }
}
