//! Executes a fault schedule on the simulated machines, and records its steps as a local run does.

mod disks;
pub(crate) mod links;
pub(crate) mod members;
mod points;
mod strikes;

use std::collections::BTreeSet;

use gossip_check::faults::{Effect, Fault, starts};
use gossip_check::history::Value;
use gossip_client::Client;
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::schedule::{Action, FaultTarget, SlowNodes, node_name};

use crate::scenario::{Extra, START, Scenario};
use crate::world::findings::{Finding, count};
use crate::world::hosts::{Host, WORKERS};
use crate::world::incidents::Incident;
use crate::world::network::LINK_FAULTS;
use crate::world::nodes::{self, FIRST_PORT, HUNG_SYNC, Node};
use crate::world::random::chance;
use crate::world::rare;
use crate::world::rules::{Excuse, Rule};
use crate::world::stress::{self, Stress};
use crate::world::time::{Millis, NO_SKEW, NodeClock, TICK, is_paused, now, sleep, wait_for};

/// How long a step waits for the cluster. Waiting delays the steps that end other faults.
const STEP_TIMEOUT: Millis = 2_000;

/// How long a leader waits for the target of a transfer to become healthy.
const TARGET_WAIT: Millis = 1_500;

/// The value of a step's record, or why the step had no effect.
type Executed = Result<Value, &'static str>;

pub(crate) struct Nemesis<'a> {
    scenario: &'a Scenario,
    recorder: &'a Recorder,
    client: &'a Client,
    /// The node that was leader at the last power loss.
    last_leader: Option<usize>,
    partition_start: Millis,
    points: points::Points,
    /// The rare events that have had their chance of a strike.
    seen_events: BTreeSet<&'static str>,
}

fn names(nodes: &[usize]) -> Value {
    Value::from(nodes.iter().copied().map(node_name).collect::<Vec<_>>())
}

fn edn(text: &str) -> Value {
    text.parse().expect("a schedule's values are valid EDN")
}

fn running(targets: &[FaultTarget]) -> Result<Vec<usize>, &'static str> {
    let is_target = |node: &usize| targets.iter().any(|target| target.node() == *node);
    let found: Vec<usize> = nodes::all().filter(is_target).filter(|node| nodes::is_up(*node)).collect();
    if found.is_empty() { Err("its targets were down") } else { Ok(found) }
}

impl<'a> Nemesis<'a> {
    pub(crate) fn new(scenario: &'a Scenario, recorder: &'a Recorder, client: &'a Client) -> Self {
        Nemesis {
            scenario,
            recorder,
            client,
            last_leader: None,
            partition_start: 0,
            points: points::Points::new(scenario),
            seen_events: BTreeSet::new(),
        }
    }

    /// Executes all steps. A fault that began late still lasts as long as planned.
    pub(crate) async fn run(&mut self) {
        let schedule = &self.scenario.schedule;
        tokio::task::spawn_local(links::stall_connections());

        let mut delays = Vec::new();
        for (step, beginning) in schedule.steps.iter().zip(schedule.beginnings()) {
            let planned = START + step.at_ms;
            self.strike_until(planned + beginning.map_or(0, |index| delays[index])).await;
            self.step(step.action.clone()).await;
            delays.push(now() - planned);
        }
    }

    /// Ends every fault except the removal of a node. A stored schedule may leave faults active.
    pub(crate) fn end_faults(&mut self) {
        self.points.release();
        LINK_FAULTS.take();
        stress::enable(&[]);
        for node in nodes::all() {
            NodeClock::with(node, |clock| clock.set_paused(false));
            NodeClock::with(node, |clock| clock.set_skew(NO_SKEW));
            nodes::with(node, |node| node.sync_delay = 0);
        }
        self.start(None);
    }

    pub(crate) async fn step(&mut self, mut action: Action) {
        let f = action.f();
        if starts(f, &Effect::DISCONNECTING) {
            self.points.await_exchange().await;
        }
        action.resolve(async { nodes::leader() }).await;
        let executed = self.execute(&action).await;
        if Stress::FailingTransfers.is_on()
            && starts(f, &Effect::DISCONNECTING)
            && let Some(target) = unreachable_follower()
        {
            tokio::task::spawn_local(request_transfer(self.client.clone(), Some(target)));
        }
        if let Some(fault) = Fault::started_by(f) {
            count(&format!("faults: {}", fault.name()), executed.is_ok().into());
        }
        match executed {
            Ok(value) => self.recorder.nemesis(f, value, None),
            Err(why) => {
                self.recorder.nemesis(f, names(&[]), None);
                self.recorder.nemesis(f, names(&[]), Some(("no-effect", why)));
            }
        }
    }

    /// Records the start of a step that affects its nodes before it completes.
    fn begin(&self, fault: Fault, nodes: &[usize]) {
        self.recorder.nemesis(fault.start(), names(nodes), None);
    }

    async fn execute(&mut self, action: &Action) -> Executed {
        match action {
            Action::StartPartition(shape, how) => {
                self.partition_start = now();
                links::start_partition(shape, *how);
                return Ok(edn(&shape.recorded_edn(*how, self.scenario.nodes)));
            }
            Action::StopPartition => links::stop_partition(self.partition_start).await,
            Action::NarrowLinks(rate) => {
                LINK_FAULTS.with_borrow_mut(|faults| faults.bandwidth = Some(*rate));
                return Ok(edn(&action.value()).with("nodes", names(&Vec::from_iter(nodes::all()))));
            }
            Action::WidenLinks => LINK_FAULTS.with_borrow_mut(|faults| faults.bandwidth = None),
            Action::StartClientFault(target, fault) => {
                links::start_client_fault(target.node(), *fault, self.scenario.extra == Extra::Floods);
            }
            Action::StopClientFault => links::stop_client_faults(),
            Action::PauseWorkers(workers) => {
                // One worker continues, as some do in the run that a stored schedule comes from.
                let paused = workers.iter().map(|worker| worker % WORKERS).take(WORKERS - 1);
                LINK_FAULTS.with_borrow_mut(|faults| faults.isolated = paused.collect());
            }
            Action::ResumeWorkers => links::reconnect_workers(),
            Action::ArmPoint(point) => self.points.arm(*point),
            Action::ReleasePoint => {
                let point = self.points.release().ok_or("no exchange reached the point")?;
                return Ok(edn(&Action::ArmPoint(point).value()));
            }
            Action::Kill(targets) => return Ok(self.kill(&running(targets)?).await),
            Action::PowerLoss(targets) => {
                let hit = running(targets)?;
                self.last_leader = nodes::leader();
                self.begin(Fault::PowerLoss, &hit);
                disks::lose_power(&hit).await;
                return Ok(names(&hit));
            }
            Action::Start => return Ok(self.start(None)),
            Action::StartFollowers => return Ok(self.start(self.last_leader)),
            Action::SlowSync(slow, _) | Action::SlowDisk(slow, _) if Stress::HungDisks.is_on() && chance(60) => {
                Stress::HungDisks.count(1);
                return Ok(delay_syncs(*slow, HUNG_SYNC));
            }
            Action::SlowSync(slow, delay) | Action::SlowDisk(slow, delay) => return Ok(delay_syncs(*slow, *delay)),
            Action::ResetSync | Action::ResetDisk => drop(delay_syncs(SlowNodes::All, 0)),
            Action::Pause(targets) => return Ok(set_paused(&running(targets)?, true)),
            Action::Resume => {
                return Ok(set_paused(&Vec::from_iter(nodes::all().filter(|node| is_paused(*node))), false));
            }
            Action::Skew(skews) => {
                skews.iter().for_each(|(target, skew)| NodeClock::with(target.node(), |clock| clock.set_skew(*skew)));
                // The next leader's clock differs from this one's.
                tokio::task::spawn_local(request_transfer(self.client.clone(), None));
            }
            Action::ResetClock => nodes::all().for_each(|node| NodeClock::with(node, |clock| clock.set_skew(NO_SKEW))),
            Action::Shrink(target) | Action::DamageDisk(target, _) => return self.remove(target.node(), action).await,
            Action::Grow => return Ok(names(&members::grow(self.client, STEP_TIMEOUT).await)),
            Action::Upgrade(_) | Action::Downgrade(_) | Action::Custom(_) | Action::Reconfigure(_) => {
                unreachable!("no scenario has this step")
            }
        }
        Ok(edn(&action.value()))
    }

    async fn kill(&self, hit: &[usize]) -> Value {
        if chance(25) && !hit.iter().any(|node| is_paused(*node)) {
            self.begin(Fault::Kill, hit);
            terminate(hit).await;
        } else if Stress::FullDisks.is_on() && chance(60) {
            Stress::FullDisks.count(1);
            self.begin(Fault::Kill, hit);
            disks::fill(hit).await;
        } else if Stress::KillsInWrites.is_on() {
            Stress::KillsInWrites.count(1);
            self.begin(Fault::Kill, hit);
            disks::interrupt_writes(hit).await;
        }
        hit.iter().copied().for_each(nodes::kill);
        names(hit)
    }

    /// Starts the members that are down.
    fn start(&self, except: Option<usize>) -> Value {
        let is_down = |node: &usize| !nodes::is_up(*node) && nodes::with(*node, |node| node.is_member());
        let started: Vec<usize> = nodes::all().filter(is_down).filter(|node| Some(*node) != except).collect();
        for &node in &started {
            let none_has_moved = nodes::all().all(|node| nodes::with(node, |node| node.port == FIRST_PORT));
            if self.scenario.extra == Extra::Moves && self.scenario.nodes > 1 && none_has_moved {
                nodes::with(node, Node::move_if_joined);
            }
            nodes::with(node, Node::start);
        }
        names(&started)
    }

    /// First finishes an earlier replacement, because the loss of a second disk could destroy the majority.
    async fn remove(&self, node: usize, action: &Action) -> Executed {
        let grown = members::grow(self.client, STEP_TIMEOUT).await;
        if !grown.is_empty() {
            self.recorder.nemesis(Fault::Shrink.stop(), names(&grown), None);
        }
        if self.scenario.nodes == 1 || !members::await_voters(self.client, STEP_TIMEOUT).await {
            return Err("the cluster has too few voters");
        }
        self.begin(Fault::Shrink, &[node]);
        let mut value = names(&[node]);
        if matches!(action, Action::DamageDisk(..)) {
            let what = disks::damage(node).await;
            value = Value::map([("node", &node_name(node)[..]), ("what", what)]);
        }
        members::shrink(self.client, node, STEP_TIMEOUT).await;
        Ok(value)
    }
}

/// Sends SIGTERM, and waits for the exits.
pub(crate) async fn terminate(hit: &[usize]) {
    hit.iter().for_each(|node| nodes::with(*node, Node::terminate));
    wait_for(Excuse::Shutdown.amount(), || !hit.iter().any(|node| nodes::is_up(*node))).await;
    for &node in hit.iter().filter(|node| nodes::is_up(**node)) {
        Finding::new(Rule::NodeIgnoresSigterm, "it ignores SIGTERM").on_node(node).report();
    }
}

/// A member that a running leader cannot reach.
fn unreachable_follower() -> Option<usize> {
    let leader = nodes::leader().filter(|leader| !is_paused(*leader))?;
    nodes::cluster().into_iter().find(|node| !can_respond(*node, leader))
}

fn can_respond(node: usize, leader: usize) -> bool {
    nodes::is_up(node) && !is_paused(node) && !links::is_faulty(Host::Node(leader), Host::Node(node))
}

/// Asks the leader once for a transfer. It rejects writes meanwhile, even if the transfer fails.
async fn request_transfer(client: Client, target: Option<usize>) {
    let Some(leader) = nodes::leader() else { return };
    let client = client.pinned(&nodes::address(leader));

    let name = target.map(node_name);

    let record_possible_starts = async {
        Incident::Transfer.record();
        let mut arrived = now();
        loop {
            sleep(TICK).await;
            // A fault of the link may hold the request back, and the leader holds it until its target returns.
            let is_delayed = links::is_faulty(Host::Operator, Host::Node(leader));
            if is_delayed {
                arrived = now();
            }
            let has_returned = target.is_some_and(|node| can_respond(node, leader));
            if is_delayed || (has_returned && now() <= arrived + TARGET_WAIT) {
                Incident::Transfer.record();
            }
        }
    };
    tokio::select! {
        biased;
        () = record_possible_starts => {}
        outcome = client.transfer_leader(name.as_deref()) => {
            if outcome.is_err() {
                Stress::FailingTransfers.count((nodes::leader() == Some(leader)).into());
                rare::record(rare::FAILED_REQUEST, leader);
            }
        }
    }
}

fn set_paused(hit: &[usize], is_paused: bool) -> Value {
    hit.iter().for_each(|node| NodeClock::with(*node, |clock| clock.set_paused(is_paused)));
    names(hit)
}

fn delay_syncs(slow: SlowNodes, delay: Millis) -> Value {
    let is_hit = |node: &usize| match slow {
        SlowNodes::All => true,
        SlowNodes::Followers => Some(*node) != nodes::leader(),
        SlowNodes::One(target) => *node == target.node(),
    };
    let hit: Vec<usize> = nodes::all().filter(is_hit).collect();
    hit.iter().for_each(|node| nodes::with(*node, |node| node.sync_delay = delay));
    Value::map([("nodes", names(&hit))]).with("ms", delay as i64)
}
