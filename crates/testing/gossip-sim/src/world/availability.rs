//! Checks the guarantees A1, A2 and A4, and compares the delays of A1 to A4 with their bounds.
//!
//! The checks only observe, so they do not change what a seed does.
//! Time counts only while a majority is healthy and connected.
//!
//! Clients can reach every node. A sweep prints the longest delays and their seeds.

use std::time::Duration;

use gossip_check::bounds::{self, Bound, Faults};
use gossip_check::quorum::Nodes;
use gossip_core::consensus::{Role, Status};
use strum::VariantArray;

use super::World;
use super::excuses::Excuse;
use super::queue::{MILLI, Nanos};
use crate::invariants::{Rule, Violation};

/// The time between two checks.
const INTERVAL: Nanos = 10 * MILLI;

/// A kind of delay that a guarantee bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Delay {
    /// Until there is a leader, and it has applied its log.
    Commit,
    /// Until a probe write is acknowledged.
    Write,
    /// Until a node serves and has caught up after a fault.
    Recovery,
    /// Until a queued caller gets a free shard.
    Grant,
    /// From the stated end of a wait to its response.
    WaitEnd,
    /// While a node is ready, but lacks a committed entry or is cut off.
    Readiness,
}

impl Delay {
    /// The guarantee that limits this delay.
    pub fn rule(self) -> Rule {
        match self {
            Delay::Commit | Delay::Write => Rule::A1,
            Delay::Recovery => Rule::A2,
            Delay::Grant | Delay::WaitEnd => Rule::A3,
            Delay::Readiness => Rule::A4,
        }
    }

    pub fn bound(self) -> Bound {
        match self {
            Delay::Commit | Delay::Write | Delay::WaitEnd => Bound::Write,
            Delay::Recovery => Bound::Recovery,
            Delay::Grant => Bound::Wait,
            Delay::Readiness => Bound::Readiness,
        }
    }
}

/// The state of the checks.
#[derive(Debug)]
pub(super) struct Availability {
    pub(super) longest: [Nanos; Delay::VARIANTS.len()],
    pub(super) next_check: Nanos,
    /// Each increase of the highest commit index: its time, and the new index.
    commits: Vec<(Nanos, u64)>,
    /// When a leader was last seen to have applied the awaited entry.
    committed_at: Nanos,
    /// The leader's term, and its last index when it was first seen after that time.
    awaited: Option<(u64, u64)>,
    nodes: Vec<Observed>,
}

/// When a node was last seen in each state.
#[derive(Clone, Copy, Debug, Default)]
struct Observed {
    replaced: Nanos,
    caught_up: Nanos,
    unready: Nanos,
    connected: Nanos,
}

impl Availability {
    pub(super) fn new(nodes: usize) -> Self {
        Availability {
            longest: [0; Delay::VARIANTS.len()],
            next_check: 0,
            commits: Vec::new(),
            committed_at: 0,
            awaited: None,
            nodes: vec![Observed::default(); nodes],
        }
    }

    /// When the first entry after `applied` was committed, if there is one.
    fn behind_since(&self, applied: u64) -> Option<Nanos> {
        self.commits.get(self.commits.partition_point(|(_, index)| *index <= applied)).map(|(at, _)| *at)
    }
}

impl World {
    /// Runs after every event.
    pub(super) fn check_availability(&mut self) {
        let now = self.queue.now();
        if self.blind {
            return;
        }
        self.observe_health();
        if now < self.availability.next_check {
            return;
        }
        self.availability.next_check = now + INTERVAL;
        let running: Vec<Option<Status>> = (0..self.machines.len()).map(|place| self.running_status(place)).collect();
        let commits = &mut self.availability.commits;
        let commit = running.iter().flatten().map(|status| status.commit).max().unwrap_or(0);
        if commits.last().is_none_or(|(_, last)| *last < commit) {
            commits.push((now, commit));
        }
        self.check_commits(&running);
        self.check_probe();
        self.check_stability(&running);
        self.check_waits(&running);
        for (place, status) in running.iter().enumerate() {
            let ready = status.as_ref().filter(|status| status.ready);
            self.check_promotion(place);
            self.check_recovery(place, ready);
            self.check_readiness(place, ready);
        }
    }

    /// What this machine's process reports, if it has one.
    pub(super) fn status(&self, place: usize) -> Option<Status> {
        let status = self.machines[place].process.as_ref()?.group.status();
        #[cfg(feature = "mutants")]
        let status = self.misreport(status);
        Some(status)
    }

    fn running_status(&self, place: usize) -> Option<Status> {
        self.status(place).filter(|_| self.machines[place].is_up())
    }

    /// Records a delay that has lasted from `since` until now, and fails the run if it exceeds its bound.
    pub(super) fn measure(&mut self, delay: Delay, since: Nanos, what: impl FnOnce() -> String) {
        self.measure_with_disks(delay, since, 0, what);
    }

    /// Like [`World::measure`], for a delay that also waits for these machines' disks.
    fn measure_with_disks(&mut self, delay: Delay, since: Nanos, disks: Nodes, what: impl FnOnce() -> String) {
        let unexcused = |(start, majority)| self.unexcused_time(delay.bound(), start, majority | disks);
        let Some(lasted) = self.health.starts(since).map(unexcused).max() else { return };

        let longest = &mut self.availability.longest[delay as usize];
        *longest = (lasted.as_nanos() as Nanos).max(*longest);

        if lasted > delay.bound().base() {
            let what = format!("{} for {} ms, although a majority is healthy", what(), lasted.as_millis());
            self.fail(Violation::new(delay.rule(), format!("{what}; {}", self.describe_nodes())));
        }
    }

    /// The time from `since` until now, without what a uniformly slow network and these disks add to the bound.
    fn unexcused_time(&self, bound: Bound, since: Nanos, disks: Nodes) -> Duration {
        let now = self.queue.now();
        if since >= now {
            return Duration::ZERO;
        }

        let began_in_fault_phase = since <= self.options.fault_phase;
        let faults = Faults {
            may_elect: began_in_fault_phase || self.is_any_excused(Excuse::Election),
            disk_time: &|syncs| Duration::from_nanos(self.health.disk_time(disks, syncs, since, now)),
            round_trip: Duration::from_nanos(self.net.capacity.longest_round_trip(since, now)),
            transfer_time: Duration::from_nanos(self.net.capacity.busy_time(since, now)),
            ..Faults::default()
        };
        let excused = bound.under(&faults) - bound.base();

        Duration::from_nanos(now - since).saturating_sub(excused)
    }

    /// A1, for a write that joins the leader's log as soon as there is a leader.
    /// The workers cannot measure that, because they pause and give up.
    fn check_commits(&mut self, running: &[Option<Status>]) {
        self.measure(Delay::Commit, self.availability.committed_at, || "no leader has applied its log".to_owned());
        let leaders = running.iter().flatten().filter(|status| status.role == Role::Leader && status.ready);
        let Some(leader) = leaders.max_by_key(|status| status.term) else { return };
        self.cost.commits = leader.commit;
        self.cost.waiting += (leader.last_index - leader.applied) * INTERVAL;
        let state = &mut self.availability;
        state.awaited.take_if(|(term, _)| *term != leader.term);
        let (_, index) = *state.awaited.get_or_insert((leader.term, leader.last_index));
        if leader.applied >= index {
            (state.committed_at, state.awaited) = (self.queue.now(), None);
        }
    }

    /// A2, for a new node: it must catch up and then know that it votes.
    /// This limits the exemptions that last for as long as the node reports that it is a learner.
    fn check_promotion(&mut self, place: usize) {
        let is_learner = !self.needs_replacement(place) && self.is_excused(Excuse::Learner, place);
        if !is_learner && !self.is_catching_up(place) {
            return;
        }
        let Some(since) = self.health.node_since(place) else { return };

        let promotion = bounds::Excuse::Promotion.length().as_nanos() as Nanos;
        let what = || format!("n{} is new and has no fault, but has not become a voter", place + 1);
        self.measure_with_disks(Delay::Recovery, since + promotion, 1 << place, what);
    }

    /// A2.
    fn check_recovery(&mut self, place: usize, ready: Option<&Status>) {
        if self.is_excused(Excuse::Replacement, place) {
            self.availability.nodes[place].replaced = self.queue.now();
            return;
        }
        let Some(since) = self.health.node_since(place) else { return };
        let since = since.max(self.availability.nodes[place].replaced);

        if self.availability.nodes[place].caught_up < since {
            let what = || format!("n{} has no fault, but has not caught up", place + 1);
            self.measure_with_disks(Delay::Recovery, since, 1 << place, what);
        }
        if ready.is_some_and(|status| self.availability.behind_since(status.applied).is_none_or(|at| at > since)) {
            self.availability.nodes[place].caught_up = self.queue.now();
        }
    }

    /// A4. The bound is the sum of two timeouts of 1.5 s: a follower may lose contact
    /// just before its leader reports that it is behind.
    fn check_readiness(&mut self, place: usize, ready: Option<&Status>) {
        let now = self.queue.now();
        let Some(status) = ready else {
            self.availability.nodes[place].unready = now;
            return;
        };
        if self.is_connected(place, status) {
            self.availability.nodes[place].connected = now;
        }
        let Observed { unready, connected, .. } = self.availability.nodes[place];
        self.measure(Delay::Readiness, connected.max(unready), || format!("n{} is ready but cut off", place + 1));
        if let Some(behind) = self.availability.behind_since(status.applied) {
            let what = || format!("n{} is ready but lacks committed entry {}", place + 1, status.applied + 1);
            self.measure(Delay::Readiness, behind.max(unready), what);
        }
    }

    /// Whether a follower can exchange messages with its leader, or a leader with a majority of its voters.
    fn is_connected(&self, place: usize, status: &Status) -> bool {
        let reaches = |id| {
            self.place_of(id).is_some_and(|peer| {
                self.machines[peer].is_up() && self.is_open(place, peer) && self.is_open(peer, place)
            })
        };
        if status.role != Role::Leader {
            return status.leader.is_some_and(reaches);
        }
        let members = self.machines[place].process.iter().flat_map(|process| &process.group.members().nodes);
        let voters = members.filter(|member| member.voter);
        2 * voters.clone().filter(|voter| reaches(voter.id)).count() > voters.count()
    }
}
