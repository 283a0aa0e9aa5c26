//! Rows that run a check on a real cluster, beside a defect that the check is not told about.
//!
//! A process can run only one simulation. So the test starts itself for each run, and selects that run by its number.
//! The control of a long limit is far within it, to save time.

mod clients;
mod lifecycle;
mod nodes;

use std::cell::Cell;
use std::fmt::Debug;
use std::process::Command;
use std::rc::Rc;

use anyhow::Result;
use futures::FutureExt;
use gossip_check::table::Table;
use gossip_client::Client;
use strum::VariantArray;
use tracing::level_filters::LevelFilter;

use super::calm;
use crate::load::shared::Shared;
use crate::operator::found_cluster;
use crate::run::run;
use crate::scenario::{Extra, START};
use crate::world::hosts::Host;
use crate::world::nodes as machines;
use crate::world::rules::Rule;
use crate::world::time::{Millis, NodeClock, TICK, sleep};

const SELECTED_RUN: &str = "GOSSIP_TABLE_RUN";
/// Precedes each rule that a run has failed.
const FAILED: &str = "failed: ";

pub(super) fn add_rows(table: &mut Table) {
    let selected = std::env::var(SELECTED_RUN).ok().map(|number| number.parse().expect("a number"));
    let mut rows = Rows { table, runs: Runs { next: Cell::new(0), selected }, setup: THREE_NODES };
    nodes::add_rows(&mut rows);
    clients::add_rows(&mut rows);
    lifecycle::add_rows(&mut rows);
}

#[derive(Clone, Copy)]
struct Setup {
    machines: usize,
    /// The number of nodes that serve before the script begins.
    founders: usize,
    extra: Extra,
    /// The bug that is planted in the run with the defect.
    mutant: Option<&'static str>,
}

const THREE_NODES: Setup = Setup { machines: 3, founders: 3, extra: Extra::Moves, mutant: None };
/// It takes a third of the time, which matters for the long limits.
const ONE_NODE: Setup = Setup { machines: 1, founders: 1, ..THREE_NODES };

/// The cluster's shared state and the operator's client, for use by a script.
struct Cluster {
    shared: Rc<Shared>,
    client: Client,
}

/// It gets the size of the defect. Without a size, that is 0 for the control and 1 for the defect.
trait Script: AsyncFn(&Cluster, u64) -> Result<()> + Copy + Send + 'static {}

impl<T: AsyncFn(&Cluster, u64) -> Result<()> + Copy + Send + 'static> Script for T {}

struct Rows<'a> {
    table: &'a mut Table,
    runs: Runs,
    /// That of the next row.
    setup: Setup,
}

impl Rows<'_> {
    fn with(&mut self, setup: Setup) -> &mut Self {
        self.setup = setup;
        self
    }

    fn rule(&mut self, rule: Rule, script: impl Script) {
        self.limit(rule, rule, [0, 1], script);
    }

    fn limit(&mut self, limit: impl Debug, rule: Rule, sizes: [u64; 2], script: impl Script) {
        let setup = std::mem::replace(&mut self.setup, THREE_NODES);
        let [_, defect] = sizes;
        self.table.limit(limit, rule, sizes, |size| {
            let mutant = setup.mutant.filter(|_| size == defect);
            self.runs.failed(Setup { mutant, ..setup }, script, size)
        });
    }
}

struct Runs {
    next: Cell<usize>,
    /// `None` in the process that starts the others.
    selected: Option<usize>,
}

impl Runs {
    fn failed(&self, setup: Setup, script: impl Script, size: u64) -> Vec<Rule> {
        let number = self.next.replace(self.next.get() + 1);
        match self.selected {
            None => run_in_new_process(number),
            Some(selected) if selected == number => run_and_exit(setup, script, size),
            Some(_) => Vec::new(),
        }
    }
}

fn run_in_new_process(number: usize) -> Vec<Rule> {
    let mut command = Command::new(std::env::current_exe().expect("the test's path"));
    command.args(["table::", "--nocapture"]).env(SELECTED_RUN, number.to_string());
    let output = command.output().expect("the test starts itself");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));

    let text = String::from_utf8_lossy(&output.stdout);
    Rule::VARIANTS.iter().copied().filter(|rule| text.contains(&format!("{FAILED}{rule:?} "))).collect()
}

fn run_and_exit(setup: Setup, script: impl Script, size: u64) -> ! {
    let mut scenario = calm(setup.machines, setup.extra);
    scenario.mutant = setup.mutant.map(str::to_owned);

    let operate = async move |shared: Rc<Shared>| {
        Host::Operator.boot();
        found_cluster(&Vec::from_iter(0..setup.founders));
        sleep(START).await;

        let client = Client::lazy(machines::addresses(&Vec::from_iter(machines::all())), Default::default())?;
        let cluster = Cluster { shared, client };
        script(&cluster, size).await?;
        cluster.shared.is_complete.set(true);
        Ok(())
    };
    let operator = move |clusters: Vec<Rc<Shared>>| async move { operate(Rc::clone(&clusters[0])).await }.boxed_local();

    let outcome = run(scenario, LevelFilter::INFO, operator).expect("the simulation runs");
    outcome.findings.iter().for_each(|finding| println!("{FAILED}{:?} {finding}", finding.rule));
    std::process::exit(0)
}

/// A follower, or else the only node.
fn follower() -> usize {
    machines::all().find(|node| Some(*node) != machines::leader()).unwrap_or(0)
}

/// Does this after a time, while the script continues.
fn after(time: Millis, work: impl FnOnce() + 'static) {
    tokio::task::spawn_local(async move {
        sleep(time).await;
        work();
    });
}

/// Returns once the pause has begun.
async fn pause(nodes: impl IntoIterator<Item = usize>, length: Millis) {
    for node in nodes {
        NodeClock::with(node, |clock| clock.set_paused(true));
        after(length, move || NodeClock::with(node, |clock| clock.set_paused(false)));
    }
    sleep(TICK).await;
}
