//! The phases of a seed: load under faults, recovery, and the checks of a cluster at rest.

pub(crate) mod applications;
pub(crate) mod experiments;
pub(crate) mod replicas;

use std::rc::Rc;

use anyhow::Result;
use gossip_check::faults::HEAL;
use gossip_check::history::Value;
use gossip_check::judge::Validity;
use gossip_client::{Client, Options};
use gossip_testkit::calls::{Caller, Duplicates, NodeAddress, Start, Watcher};
use gossip_testkit::contract::{self, Contract};
use gossip_testkit::quiet::{self, Samples};
use gossip_testkit::record::coverage::Coverage;
use gossip_testkit::schedule::node_name;
use tokio::task::JoinHandle;

use crate::load::shared::Shared;
use crate::load::{limits, pool, readers, stubs};
use crate::nemesis::{Nemesis, members};
use crate::scenario::{Experiment, Extra, START};
use crate::world::findings::{Checked, Finding, count, ensure, violation};
use crate::world::hosts::Host;
use crate::world::log::LOG;
use crate::world::nodes::{self, Flags, Node};
use crate::world::rules::{Excuse, Rule};
use crate::world::sockets::{ACTIVITY, Activity};
use crate::world::time::{Millis, duration, now, sleep_until, wait_for};
use crate::world::{sockets, stress};

/// The bound of guarantee G1. The history checker compares the views that the nodes have by then.
const CONVERGENCE: Millis = 15_000;
/// The watcher's process number in the history. Those of the workers' calls are lower.
const WATCHER: i64 = 1_000_000_000;

/// An error is a violation after which the remaining checks would be meaningless.
pub(crate) async fn operate(shared: Rc<Shared>) -> Result<()> {
    Host::Operator.boot();
    found_cluster(&Vec::from_iter(nodes::all()));
    let client = connect_workers(&shared)?;
    sleep_until(START / 2).await;
    stress::enable(&shared.scenario.stresses);
    // It must record each node's address before a fault can change that.
    let watcher = tokio::spawn(watcher(&shared)?.run(shared.over.subscribe()));
    sleep_until(START).await;
    let contract = (shared.scenario.extra == Extra::Contract).then(|| start_contract(&shared)).transpose()?;
    let load = start_load(&shared, &client);

    let mut nemesis = Nemesis::new(&shared.scenario, &shared.recorder, &client);
    nemesis.run().await;
    nemesis.strike_until(shared.scenario.end).await;
    nemesis.end_faults();
    let recovery = await_recovery(&shared, &client).await;

    shared.over.send_replace(true);
    if let Some(contract) = contract {
        let result = contract.finish().await;
        count("runs of the contract load", result.is_some().into());
        if let Some(failed) = result.filter(|result| result.validity != Validity::True) {
            violation(Rule::ContractBroken, failed.detail);
        }
    }
    // A node that differs does not recover, and the difference is the more useful finding.
    if shared.scenario.nodes > 1 && (recovery.is_ok() || nodes::all().any(replicas::reports_difference)) {
        replicas::check(&client).await?;
    }
    recovery?;
    await_clients(&shared, || load.is_finished() && watcher.is_finished()).await?;

    // Waiting for the nodes' keepalive would double the cost of a seed, so only some do.
    if shared.scenario.experiment.is_some_and(Experiment::needs_run) {
        await_keepalive().await?;
    }
    check_rest().await?;
    let (_, duplicates) = watcher.await?.settle(duration(CONVERGENCE)).await;
    duplicates.into_iter().for_each(|duplicate| violation(Rule::MemberListedTwice, duplicate));

    if let Some(experiment) = shared.scenario.experiment {
        experiments::run(&shared, experiment).await?;
    }
    shared.is_complete.set(true);
    Ok(())
}

/// Starts these nodes with empty disks.
pub(crate) fn found_cluster(founders: &[usize]) {
    for &node in founders {
        nodes::install_founder(node, Flags { founders: founders.to_vec(), seeds: Vec::new() });
        nodes::with(node, Node::start);
    }
}

/// Gives the workers the members' addresses, and returns the operator's own client.
pub(crate) fn connect_workers(shared: &Shared) -> Result<Client> {
    let endpoints = shared.endpoints.get_or_init(|| nodes::addresses(&nodes::cluster()));
    Ok(Client::lazy(endpoints.clone(), Options::default())?)
}

/// Starts the load that runs on the operator's machine.
pub(crate) fn start_load(shared: &Rc<Shared>, client: &Client) -> JoinHandle<()> {
    let shared = Rc::clone(shared);
    let client = client.clone();
    tokio::task::spawn_local(async move {
        futures::join!(stubs::run(&shared, &client), limits::run(&shared, &client), readers::run(&shared));
    })
}

/// Waits for the workers, and for the operator's own clients.
pub(crate) async fn await_clients(shared: &Shared, are_finished: impl Fn() -> bool) -> Checked {
    let is_idle = || shared.busy_workers.get() == 0 && are_finished();
    ensure(wait_for(Excuse::Progress.amount(), is_idle).await, Rule::ClientsHang, || {
        "the clients did not finish".into()
    })
}

fn addresses() -> Vec<NodeAddress> {
    nodes::all().map(|node| NodeAddress { name: node_name(node), address: nodes::address(node) }).collect()
}

fn start_contract(shared: &Shared) -> Result<Contract> {
    Contract::start(contract::Settings {
        nodes: addresses(),
        certs: None,
        seed: shared.scenario.seed,
        coverage: Coverage::new(shared.recorder.clone()),
        over: shared.over.subscribe(),
    })
}

/// Records the nodes' readiness and gossip, as in a local run.
fn watcher(shared: &Shared) -> Result<Watcher> {
    let interval = duration(1_000);
    let caller = Caller::new(Start {
        endpoints: nodes::all().map(nodes::address).collect(),
        options: Options { deadline: interval, attempt: interval / 2, retries: 0, ..Options::default() },
        tls: None,
        recorder: shared.recorder.clone(),
        process: WATCHER,
        step: 1,
        lease: interval,
        seed: shared.scenario.seed,
        rate: 1.0,
        duplicates: Duplicates::default(),
    })?;
    Ok(Watcher::new(caller, addresses(), interval))
}

pub(crate) async fn await_recovery(shared: &Shared, client: &Client) -> Result<()> {
    let limit = Excuse::Progress.amount();
    members::grow(client, limit).await;
    let service = members::await_service(client, limit).await;
    shared.recorder.nemesis(HEAL, Value::Nil, None);
    service?;
    pool::await_recovery(shared).await;
    Ok(())
}

/// A node closes the dead connections that it has accepted.
pub(crate) async fn await_keepalive() -> Checked {
    while let Some((since, host)) = sockets::oldest_dead() {
        let is_closed = || sockets::oldest_dead() != Some((since, host));
        let deadline = since + Excuse::Keepalive.amount();
        if !wait_for(deadline.saturating_sub(now()), is_closed).await {
            return Err(Finding::new(Rule::DeadConnectionKept, "it has kept a dead connection open").at(since, host));
        }
    }
    Ok(())
}

/// Without load, no retry loop continues. `ACTIVITY` must have been empty at `from`.
fn check_retries(from: Millis) -> Checked {
    for (host, Activity { connections, writes }) in ACTIVITY.take() {
        let at_host = |finding: Finding| finding.at(from, host);
        ensure(connections == 0, Rule::ConnectionsAtRest, || {
            format!("it opened {connections} connections without load")
        })
        .map_err(at_host)?;

        let is_idle = writes as u64 <= Excuse::IdleWrites.amount() || !matches!(host, Host::Worker(_));
        ensure(is_idle, Rule::WritesAtRest, || format!("it wrote {writes} times without load")).map_err(at_host)?;
    }

    let requests = LOG.with_borrow(|log| log.requests_since(from));
    ensure(requests == 0, Rule::RequestsAtRest, || format!("{requests} requests arrived without load"))
}

/// Applies the rules of the quiet phase.
pub(crate) async fn check_rest() -> Result<()> {
    sockets::reset_dead();
    let members = nodes::cluster();
    let sample = |&node: &usize| {
        let metrics = nodes::with(node, |node| node.metrics());
        format!("{metrics}{} {}\n", quiet::OPEN_FILES, sockets::ends_at(Host::Node(node)).len())
    };
    let names: Vec<String> = members.iter().copied().map(node_name).collect();
    let mut found = Vec::new();
    for _ in 0..quiet::TRIES {
        let from = now();
        ACTIVITY.take();
        let before: Vec<String> = members.iter().map(sample).collect();
        tokio::time::sleep(quiet::INTERVAL).await;
        let after: Vec<String> = members.iter().map(sample).collect();
        let samples = |at: usize| Samples { node: &names[at], before: &before[at], after: &after[at] };

        let idle_clients = Excuse::IdleClients.amount() as usize;
        let broken = quiet::violations(&Vec::from_iter((0..members.len()).map(samples)), idle_clients)?;
        found = broken
            .into_iter()
            .map(|broken| Finding::new(Rule::NotQuiet, broken))
            .chain(check_retries(from).err())
            .collect();
        if found.is_empty() {
            break;
        }
    }
    found.into_iter().for_each(Finding::report);
    Ok(())
}
