//! The faults that strike during a step, just after it, or after an idle time.

use anyhow::Result;
use gossip_testkit::schedule::{Action, ClientFault, FaultTarget, LinkFault, PartitionShape, SlowNodes, node_name};

use crate::load::shared::Shared;
use crate::nemesis::Nemesis;
use crate::nemesis::members::others;
use crate::world::findings::{Checked, count, ensure};
use crate::world::log::LOG;
use crate::world::nodes::{self, Membership, Node};
use crate::world::random::{chance, index, pick, sample, within};
use crate::world::rare::{self, Occurrence};
use crate::world::rules::{Excuse, Rule};
use crate::world::stale_views::{STALE_VIEWS, StaleView};
use crate::world::stress::Stress;
use crate::world::time::{Millis, now, sleep, sleep_until, wait_for};

/// The cluster is idle once it has applied no command for this long. Guards may renew for longer than the limit.
const IDLE: Millis = 500;
const IDLE_LIMIT: Millis = 4_000;

pub(crate) struct Faults<'a> {
    shared: &'a Shared,
    nemesis: Nemesis<'a>,
}

impl<'a> Faults<'a> {
    pub(crate) fn new(shared: &'a Shared, nemesis: Nemesis<'a>) -> Self {
        // A new client knows only the founders.
        STALE_VIEWS.take();
        StaleView::now().keep_for(Excuse::ClientRetry.amount());
        Faults { shared, nemesis }
    }

    /// Runs a step, often beside a fault. Returns when both have ended.
    pub(super) async fn during<T>(&mut self, step: impl Future<Output = T>) -> T {
        let view = StaleView::now();
        let fault = async {
            if chance(60) {
                let delay = within(10, pick(&[100, 600]));
                let is_wanted = |occurrence: &Occurrence| Stress::Strikes.is_on() && is_target(occurrence.node);
                let occurrence = rare::next(delay, is_wanted).await;
                self.strike(view, occurrence.map(|occurrence| occurrence.node)).await;
            }
        };
        futures::join!(step, fault).0
    }

    /// Runs a change of the members. Either a fault strikes meanwhile, or all nodes crash once it is acknowledged.
    pub(super) async fn around_change(&mut self, change: impl Future<Output = Result<()>>) -> Result<()> {
        if chance(50) {
            return self.during(change).await;
        }

        let is_idle = chance(40);
        self.shared.is_idle.set(is_idle);
        if is_idle {
            count("lifecycle: changes of an idle cluster", await_idle_log().await.into());
        }
        let view = StaleView::now();
        change.await?;
        if is_idle {
            sleep(within(0, 1_000)).await;
        }
        self.shared.is_idle.set(false);
        Ok(self.crash_and_start_majority(view).await?)
    }

    /// Any majority of the members can elect a leader.
    pub(super) async fn crash_and_start_majority(&mut self, view: StaleView) -> Checked {
        let members = steady_members();
        let leaving = nodes::cluster().into_iter().filter(|node| !members.contains(node));
        leaving.for_each(nodes::kill);
        let targets = targets(&members);
        self.nemesis.step(if chance(50) { Action::PowerLoss(targets) } else { Action::Kill(targets) }).await;

        let majority = sample(&members, members.len() / 2 + 1);
        majority.iter().for_each(|node| nodes::with(*node, Node::start));
        count("lifecycle: crashes after a change", 1);
        await_leader(|| format!("after a crash, the majority {:?}", names(&majority))).await?;
        self.end_fault(Action::Start, view).await;
        Ok(())
    }

    /// Injects one of the usual faults, and ends it. It hits the node that has just had a rare event, if there is one.
    async fn strike(&mut self, view: StaleView, with_event: Option<usize>) {
        let running: Vec<usize> = nodes::cluster().into_iter().filter(|node| is_target(*node)).collect();
        if running.is_empty() {
            return;
        }
        let (begin, end) = draw(&running, with_event);
        self.nemesis.step(begin).await;
        sleep(within(50, pick(&[600, 2_500]))).await;
        self.end_fault(end, view).await;

        // A node that is being removed keeps its service, which restarts it unless it has exited by itself.
        for node in running.into_iter().filter(|node| !nodes::is_up(*node)) {
            if nodes::with(node, |node| node.membership == Membership::Leaving && !node.has_left) {
                nodes::with(node, Node::start);
            }
        }
    }

    /// Ends a fault, during which the clients may have learned of no other nodes.
    pub(crate) async fn end_fault(&mut self, end: Action, view: StaleView) {
        let delay = if end == Action::StopClientFault { Excuse::ClientKeepalive } else { Excuse::ClientRetry };
        self.nemesis.step(end).await;
        view.keep_for(delay.amount());
    }

    /// Stops one node while a step checks the others, and then starts it again.
    pub(super) async fn without(&mut self, node: usize, check: impl Future<Output = Checked>) -> Checked {
        let view = StaleView::now();
        self.nemesis.step(Action::Kill(targets(&[node]))).await;
        check.await?;
        self.end_fault(Action::Start, view).await;
        Ok(())
    }
}

/// The manual asks the operator to let clients reconnect before the last node that they know is removed.
pub(crate) async fn await_clients_before_removing(node: usize) {
    let remaining = others(node);
    for view in STALE_VIEWS.with_borrow(Vec::clone) {
        if !view.members.iter().any(|member| remaining.contains(member)) {
            sleep_until(view.until).await;
        }
    }
}

pub(crate) async fn await_leader(who: impl FnOnce() -> String) -> Checked {
    let limit = Excuse::Election.amount();
    let has_leader = wait_for(limit, || nodes::leader().is_some()).await;
    ensure(has_leader, Rule::NoLeader, || format!("{} had no leader for {limit} ms", who()))
}

async fn await_idle_log() -> bool {
    let last_command = || LOG.with_borrow(|log| log.entries.values().next_back().map_or(0, |entry| entry.at));
    wait_for(IDLE_LIMIT, || last_command() + IDLE <= now()).await
}

fn steady_members() -> Vec<usize> {
    nodes::all().filter(|node| nodes::with(*node, |node| node.is_member())).collect()
}

/// The step itself stops and starts a node that has lost its disk.
fn is_target(node: usize) -> bool {
    nodes::is_up(node) && nodes::with(node, |node| matches!(node.membership, Membership::Member | Membership::Leaving))
}

fn targets(nodes: &[usize]) -> Vec<FaultTarget> {
    nodes.iter().copied().map(FaultTarget::Node).collect()
}

fn names(nodes: &[usize]) -> Vec<String> {
    nodes.iter().copied().map(node_name).collect()
}

/// The actions that begin and end a fault of these nodes.
fn draw(running: &[usize], with_event: Option<usize>) -> (Action, Action) {
    let leader = nodes::leader().filter(|leader| running.contains(leader) && chance(60));
    let one = FaultTarget::Node(with_event.or(leader).unwrap_or_else(|| pick(running)));
    let some = if chance(50) { vec![one] } else { targets(running) };
    let cut = |shape| (Action::StartPartition(shape, LinkFault::Drop), Action::StopPartition);

    match index(9) {
        0 => (Action::Kill(some), Action::Start),
        1 | 2 => (Action::PowerLoss(some), Action::Start),
        3 => (Action::Pause(vec![one]), Action::Resume),
        4 => cut(PartitionShape::Halves(sample(running, running.len().div_ceil(2)))),
        5 => cut(PartitionShape::Isolate(one)),
        6 => cut(if chance(50) { PartitionShape::Deaf(one) } else { PartitionShape::Mute(one) }),
        7 => {
            let slow = if chance(50) { SlowNodes::One(one) } else { SlowNodes::All };
            (Action::SlowDisk(slow, within(50, 600)), Action::ResetDisk)
        }
        _ => (Action::StartClientFault(one, ClientFault::LoseAnswers), Action::StopClientFault),
    }
}
