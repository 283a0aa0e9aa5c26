//! Derives from the timeline when each majority was healthy, and applies the bounds of A1 and A3.
//!
//! The injected faults decide how long a delay may be. A node that reports that it is ready can only end an excuse
//! earlier.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_check::bounds::{self, Bound, Faults};
use gossip_check::quorum;

use crate::world::hosts::{Host, WORKERS};
use crate::world::incidents::Incident;
use crate::world::nodes::Membership;
use crate::world::rules::{Excuse, Exemption};
use crate::world::time::{Millis, NO_SKEW, TICK, duration, millis};
use crate::world::timeline::{Injected, Machine, Step};

/// Some nodes, in ascending order.
type Nodes = Vec<usize>;

/// One step, with what follows from the earlier ones.
#[derive(Debug)]
pub(super) struct Moment<'a> {
    pub(super) step: &'a Step,
    pub(super) members: Nodes,
    /// The pairs of hosts between which packets may be lost or late. The lower host is first.
    disturbed: BTreeSet<(Host, Host)>,
    /// A leader was at its connection limit so recently that a client may still wait.
    pub(super) may_back_off: bool,
    /// The smallest majorities that are healthy and connected.
    pub(super) majorities: Vec<Nodes>,
    /// When the faults of the nodes, or of the links between them, last changed.
    pub(super) last_change: Millis,
    pub(super) may_transfer: bool,
    /// The workers that may not know the new address of a moved node yet.
    unaware_of_move: Vec<Host>,
}

impl Moment<'_> {
    /// Whether packets pass in both directions without delay.
    pub(super) fn connects(&self, a: Host, b: Host) -> bool {
        !self.disturbed.contains(&pair(a, b))
    }

    pub(super) fn machine(&self, node: usize) -> &Machine {
        &self.step.machines[node]
    }

    /// Whether it is a member, and no fault keeps it from running.
    pub(super) fn runs(&self, node: usize) -> bool {
        let Injected { steady_process, is_paused, .. } = self.machine(node).injected;
        steady_process.is_some() && !is_paused
    }

    /// Whether this host can use the node. A forwarding node connects to the leader like a client.
    pub(super) fn reaches(&self, host: Host, node: usize) -> bool {
        let is_unknown = matches!(host, Host::Worker(_)) && !self.can_find(host, node);
        self.connects(host, Host::Node(node))
            && !self.machine(node).is_flooded
            && !Exemption::UnknownMember.applies(is_unknown)
    }

    /// Whether a client knows this node, or another one that can redirect it.
    fn can_find(&self, client: Host, node: usize) -> bool {
        let is_known = |node: &usize| {
            let is_in_view = self.step.known_to_clients.as_ref().is_none_or(|known| known.contains(node));
            is_in_view && !(self.machine(*node).has_moved && self.unaware_of_move.contains(&client))
        };
        let redirects = |other: usize| {
            is_known(&other)
                && (self.machine(other).is_ready || self.has_settled())
                && self.is_intact(&[other, node])
                && self.connects(client, Host::Node(other))
        };
        is_known(&node) || (0..self.step.machines.len()).any(redirects)
    }

    /// Whether every node that has no fault itself must have recovered from those of the others.
    pub(super) fn has_settled(&self) -> bool {
        !self.majorities.is_empty() && self.step.at > self.last_change + self.recovery_time(&self.members)
    }

    fn disturbed_peers(&self) -> impl Iterator<Item = &(Host, Host)> {
        self.disturbed.iter().filter(|pair| matches!(pair, (Host::Node(_), Host::Node(_))))
    }

    fn is_intact(&self, nodes: &[usize]) -> bool {
        let is_connected = |a: &usize| nodes.iter().all(|b| self.connects(Host::Node(*a), Host::Node(*b)));
        nodes.iter().all(|node| self.runs(*node) && is_connected(node))
    }

    fn sync_delay(&self, nodes: &[usize]) -> Millis {
        nodes.iter().map(|node| self.machine(*node).injected.sync_delay).max().unwrap_or(0)
    }

    /// Whether the node is not in this majority, and a fault may keep it from following.
    fn may_be_behind(&self, node: usize, majority: &Nodes) -> bool {
        let is_cut_off = majority.iter().any(|peer| !self.connects(Host::Node(node), Host::Node(*peer)));
        !majority.contains(&node) && (is_cut_off || self.sync_delay(&[node]) > 0)
    }

    /// The time that the slowest clock loses in this step, among the members that may be behind.
    fn lost_time(&self, majority: &Nodes) -> Duration {
        let behind = self.members.iter().filter(|node| self.may_be_behind(**node, majority));
        let slowest = behind.map(|node| self.machine(*node).skew.rate_ppm).min();
        let lost_ppm = slowest.map_or(0, |rate| NO_SKEW.rate_ppm.saturating_sub(rate));
        duration(TICK) * lost_ppm / NO_SKEW.rate_ppm
    }

    /// The bound of A2 for these nodes.
    fn recovery_time(&self, nodes: &[usize]) -> Millis {
        let disk_time = |syncs| duration(self.sync_delay(nodes)) * syncs;
        millis(Bound::Recovery.under(&Faults { disk_time: &disk_time, ..Faults::default() }))
    }

    /// Whether the observer can expect service from this majority.
    fn serves(&self, majority: &Nodes, observer: Observer) -> bool {
        if Exemption::NoMajority.applies(!self.majorities.contains(majority)) {
            return false;
        }

        // A node's claim to lead counts only until a ready leader with a higher term exists.
        let leads = |node: usize| self.step.leader.map_or(self.machine(node).leads, |leader| leader == node);
        let mut leaders = self.members.iter().filter(|node| self.runs(**node) && leads(**node));
        let is_leader_hidden = match observer {
            Observer::Client(client) => {
                leaders.any(|leader| !self.reaches(client, *leader))
                    || self.may_back_off
                    || !majority.iter().any(|node| self.reaches(client, *node))
            }
            Observer::Stub(node) => {
                leaders.any(|leader| !self.connects(Host::Node(node), Host::Node(*leader)))
                    || !self.reaches(Host::Operator, node)
                    || !majority.contains(&node)
            }
        };
        !Exemption::HiddenLeader.applies(is_leader_hidden)
    }

    /// Whether a client that asks this node may get no response.
    fn is_silent(&self, node: usize, majority: &Nodes, client: Host) -> bool {
        let mut peers = self.disturbed_peers();
        let is_cut_off = peers.any(|(a, b)| [*a, *b].contains(&Host::Node(node)));
        let is_impaired = self.machine(node).injected.is_up && (!self.runs(node) || is_cut_off);
        !self.reaches(client, node) || (is_impaired && !majority.contains(&node))
    }
}

fn pair(a: Host, b: Host) -> (Host, Host) {
    (a.min(b), a.max(b))
}

/// The state that is carried over from earlier steps.
#[derive(Default)]
struct Memory {
    disturbed_until: BTreeMap<(Host, Host), Millis>,
    back_off_until: Option<Millis>,
    transfer_until: Option<Millis>,
    /// For each worker, when it must have learned the address of the moved node.
    move_known_from: [Millis; WORKERS],
    /// The members that must know by now that they vote.
    voters: BTreeSet<usize>,
    /// For each majority without a fault, when it must have recovered, or else when it was seen to have.
    healthy_from: BTreeMap<Nodes, Millis>,
}

impl Memory {
    fn add_incidents(&mut self, step: &Step) {
        for incident in &step.incidents {
            let (hosts, length) = match *incident {
                Incident::DeadConnection(a, b) => (pair(a, b), Excuse::DeadConnection.amount()),
                Incident::Stall(a, b, length) => (pair(a, b), length),
                Incident::Transfer => {
                    self.transfer_until = Some(step.at + Excuse::Transfer.amount());
                    continue;
                }
            };
            let until = self.disturbed_until.entry(hosts).or_default();
            *until = (step.at + length).max(*until);
        }
        if step.machines.iter().any(|machine| machine.is_flooded && machine.leads) {
            self.back_off_until = Some(step.at + Excuse::RetryDelay.amount());
        }

        self.disturbed_until.retain(|_, until| step.at <= *until);
        self.back_off_until.take_if(|until| *until < step.at);
        self.transfer_until.take_if(|until| *until < step.at);
    }

    /// A new node counts once it knows that it votes. It must know after a time in which no node has a fault.
    fn update_voters(&mut self, moment: &Moment<'_>) {
        let limit = moment.recovery_time(&moment.members) + millis(bounds::Excuse::Promotion.length());
        let is_overdue = moment.is_intact(&moment.members) && moment.step.at >= moment.last_change + limit;

        for (node, machine) in moment.step.machines.iter().enumerate() {
            if machine.injected.membership != Membership::Member {
                self.voters.remove(&node);
            } else if is_overdue || (machine.is_ready && machine.voters >= moment.members.len()) {
                self.voters.insert(node);
            }
        }
    }

    /// A client learns a node's new address from the others, once no fault keeps it from asking them.
    fn unaware_of_move(&mut self, moment: &Moment<'_>, is_new_move: bool) -> Vec<Host> {
        let at = moment.step.at;
        let are_ready = || moment.members.iter().all(|node| moment.machine(*node).is_ready);
        let is_recovering = !moment.is_intact(&moment.members) || !(are_ready() || moment.has_settled());

        let mut unaware = Vec::new();
        for (worker, known_from) in self.move_known_from.iter_mut().enumerate() {
            if at >= *known_from && !is_new_move {
                continue;
            }
            let host = Host::Worker(worker);
            let is_served =
                |node: &usize| moment.connects(host, Host::Node(*node)) && !moment.machine(*node).is_flooded;
            if !moment.members.iter().all(is_served) {
                *known_from = (at + Excuse::ClientKeepalive.amount()).max(*known_from);
            } else if is_recovering || is_new_move {
                *known_from = (at + Excuse::ClientRetry.amount()).max(*known_from);
            }
            unaware.push(host);
        }
        unaware
    }

    /// A majority is healthy once all its nodes are ready, and at the latest when guarantee A2 requires that.
    fn healthy_majorities(&mut self, moment: &Moment<'_>, restarted: &[usize]) -> Vec<Nodes> {
        let at = moment.step.at;
        let earlier = std::mem::take(&mut self.healthy_from);

        let is_healthy = |node: &usize| moment.runs(*node) && !restarted.contains(node);
        let machines = 0..moment.step.machines.len();
        let unreachable_from = |node| {
            quorum::set_of(machines.clone().filter(|peer| !moment.connects(Host::Node(node), Host::Node(*peer))))
        };
        let cluster = quorum::Moment {
            members: moment.members.len(),
            healthy_voters: quorum::set_of(self.voters.iter().copied().filter(is_healthy)),
            unreachable: &Vec::from_iter(machines.clone().map(unreachable_from)),
        };

        for majority in cluster.healthy_majorities() {
            let majority = Nodes::from_iter(quorum::indexes(majority));
            let deadline = earlier.get(&majority).copied().unwrap_or(at + moment.recovery_time(&majority));
            let is_ready = majority.iter().all(|node| moment.machine(*node).is_ready);
            self.healthy_from.insert(majority, if is_ready { deadline.min(at) } else { deadline });
        }
        self.healthy_from.iter().filter(|(_, from)| **from <= at).map(|(majority, _)| majority.clone()).collect()
    }
}

/// Who waits for the service.
#[derive(Clone, Copy, Debug)]
pub(super) enum Observer {
    /// A client on this host, which may use any node.
    Client(Host),
    /// A plain gRPC stub of the operator, which uses only this node.
    Stub(usize),
}

/// The health of the cluster in each step.
#[derive(Debug, Default)]
pub(super) struct Health<'a> {
    pub(super) moments: Vec<Moment<'a>>,
}

impl<'a> Health<'a> {
    pub(super) fn of(timeline: &'a [Step]) -> Self {
        let mut memory = Memory::default();
        let mut moments: Vec<Moment<'a>> = Vec::new();

        for step in timeline {
            memory.add_incidents(step);
            let machines = 0..step.machines.len();
            let faulty_links = step.faulty_links.iter().map(|(from, to)| pair(*from, *to));
            let mut moment = Moment {
                step,
                members: machines.clone().filter(|node| step.machines[*node].injected.membership.counts()).collect(),
                disturbed: faulty_links.chain(memory.disturbed_until.keys().copied()).collect(),
                may_back_off: memory.back_off_until.is_some(),
                majorities: Vec::new(),
                last_change: step.at,
                may_transfer: memory.transfer_until.is_some(),
                unaware_of_move: Vec::new(),
            };

            let mut restarted = Vec::new();
            if let Some(previous) = moments.last() {
                let states = |node: &usize| (&previous.machine(*node).injected, &step.machines[*node].injected);
                let has_changed = machines.clone().any(|node| states(&node).0 != states(&node).1);
                if !has_changed && previous.disturbed_peers().eq(moment.disturbed_peers()) {
                    moment.last_change = previous.last_change;
                }
                restarted
                    .extend(machines.filter(|node| states(node).0.steady_process != states(node).1.steady_process));
            }

            memory.update_voters(&moment);
            moment.majorities = memory.healthy_majorities(&moment, &restarted);
            let moved = |moment: &Moment<'_>| moment.step.machines.iter().filter(|machine| machine.has_moved).count();
            let is_new_move = moved(&moment) > moments.last().map_or(0, moved);
            moment.unaware_of_move = memory.unaware_of_move(&moment, is_new_move);
            moments.push(moment);
        }
        Health { moments }
    }

    pub(super) fn during(&self, from: Millis, to: Millis) -> &[Moment<'a>] {
        let later = &self.moments[self.moments.partition_point(|moment| moment.step.at < from)..];
        &later[..later.partition_point(|moment| moment.step.at <= to)]
    }

    /// Describes a part of this delay in which one majority served, and that exceeds the bound.
    pub(super) fn lateness(&self, bound: Bound, observer: Observer, from: Millis, to: Millis) -> Option<String> {
        if to <= from + millis(bound.base()) {
            return None;
        }

        let during = self.during(from, to);
        let majorities: BTreeSet<&Nodes> = during.iter().flat_map(|moment| &moment.majorities).collect();

        for majority in majorities {
            for part in during.split(|moment| !moment.serves(majority, observer)) {
                let Some((first, last)) = part.first().zip(part.last()) else { continue };
                let lasted = last.step.at - first.step.at;
                let limit = millis(limit(bound, observer, majority, part));
                if lasted > limit {
                    let start = first.step.at;
                    return Some(format!("a majority was healthy for {lasted} ms from {start} ms (bound {limit} ms)"));
                }
            }
        }
        None
    }
}

/// The bound under the faults of these moments, of which there is at least one.
fn limit(bound: Bound, observer: Observer, majority: &Nodes, moments: &[Moment<'_>]) -> Duration {
    let first = &moments[0];
    let is_silent = |node: &usize| match observer {
        Observer::Client(client) => moments.iter().any(|moment| moment.is_silent(*node, majority, client)),
        Observer::Stub(_) => false,
    };

    let delays = || moments.iter().map(|moment| moment.sync_delay(majority));
    let slow_for = TICK * delays().filter(|delay| *delay > 0).count() as Millis;
    let longest_delay = delays().max().unwrap_or(0);
    let disk_time = |syncs: u32| duration(slow_for.min(longest_delay * Millis::from(syncs)));

    // A majority that has only just become healthy may have no leader yet.
    let is_recovering = !first.has_settled() && first.step.leader.is_none();
    let has_other_fault = |moment: &Moment<'_>| moment.may_transfer || !moment.is_intact(&moment.members);

    // A node that runs briefly between two pauses answers a watcher's probe, so the watcher starts to wait again.
    let further_pauses = |node: usize| {
        let is_paused = |moment: &Moment<'_>| moment.machine(node).injected.is_paused;
        let periods = moments.chunk_by(|a, b| is_paused(a) == is_paused(b));
        periods.filter(|period| is_paused(&period[0])).count().saturating_sub(1)
    };
    let may_hold_watcher = |node: &usize| Exemption::RepeatedPause.applies(bound == Bound::Wait && is_silent(node));
    let nodes = 0..first.step.machines.len();
    let repeated_pauses: usize = nodes.clone().filter(may_hold_watcher).map(further_pauses).sum();

    // A stub's node is in the majority.
    let may_use_other_node = Exemption::SlowClock.applies(matches!(observer, Observer::Client(_)));
    let lost_times = moments.iter().map(|moment| moment.lost_time(majority));

    bound.under(&Faults {
        silent_nodes: nodes.filter(is_silent).count() + repeated_pauses,
        may_elect: is_recovering || moments.iter().any(has_other_fault),
        disk_time: &disk_time,
        lost_time: if may_use_other_node { lost_times.sum() } else { Duration::ZERO },
        ..Faults::default()
    })
}
