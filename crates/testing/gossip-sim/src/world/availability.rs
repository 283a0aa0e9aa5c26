//! Checks the guarantees A1, A2 and A4, and holds the bounds of A1 to A4.
//!
//! The checks only observe, so they do not change what a seed does.
//! Time counts only while a majority is healthy and connected.

use gossip_core::consensus::{Role, Status};

use super::World;
use super::queue::{MILLI, Nanos, SECOND};
use crate::invariants::{Rule, Violation};

/// The time between two checks.
const INTERVAL: Nanos = 10 * MILLI;

/// What an election adds to the bounds. A slow network meets other faults, and so elections, only in the fault phase.
const ELECTION_ROUND_TRIPS: u64 = 8;

/// A kind of delay that a guarantee bounds. It is an index into [`BOUNDS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delay {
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

/// The name, guarantee and bound of each kind of delay.
pub const BOUNDS: [(&str, Rule, Nanos); 6] = [
    ("commit", Rule::A1, 3 * SECOND),
    ("write", Rule::A1, 3 * SECOND),
    ("recovery", Rule::A2, 5 * SECOND),
    ("grant", Rule::A3, 3 * SECOND),
    ("wait-end", Rule::A3, 3 * SECOND),
    ("readiness", Rule::A4, 3 * SECOND),
];

/// The state of the checks.
#[derive(Debug)]
pub(super) struct Availability {
    pub(super) longest: [Nanos; BOUNDS.len()],
    next_check: Nanos,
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
    caught_up: Nanos,
    unready: Nanos,
    connected: Nanos,
}

impl Availability {
    pub(super) fn new(nodes: usize) -> Self {
        Availability {
            longest: [0; BOUNDS.len()],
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
            self.check_recovery(place, ready);
            self.check_readiness(place, ready);
        }
    }

    fn running_status(&self, place: usize) -> Option<Status> {
        let machine = &self.machines[place];
        machine.process.as_ref().filter(|_| machine.is_up()).map(|process| process.group.status())
    }

    /// Records a delay that has lasted from `since` until now, and fails the run if it exceeds its bound.
    pub(super) fn measure(&mut self, delay: Delay, since: Nanos, what: impl FnOnce() -> String) {
        let Some(healthy_since) = self.health.majority_since() else { return };
        let since = since.max(healthy_since);
        let lasted = (self.queue.now() - since).saturating_sub(self.network_time(delay, since));
        let longest = &mut self.availability.longest[delay as usize];
        *longest = lasted.max(*longest);
        let (_, rule, bound) = BOUNDS[delay as usize];
        if lasted > bound {
            let what = format!("{} for {} ms, although a majority is healthy", what(), lasted / MILLI);
            self.fail(Violation::new(rule, format!("{what}; {}", self.describe_nodes())));
        }
    }

    /// The part of a delay that is due to a uniformly slow network.
    fn network_time(&self, delay: Delay, since: Nanos) -> Nanos {
        let now = self.queue.now();
        let round_trips = match delay {
            Delay::Readiness => return 0,
            Delay::Commit | Delay::Write | Delay::WaitEnd => 4,
            Delay::Recovery | Delay::Grant => 8,
        };
        let capacity = &self.net.capacity;
        let election =
            if self.liveness.is_active() && since > self.options.fault_phase { 0 } else { ELECTION_ROUND_TRIPS };
        (round_trips + election) * capacity.longest_round_trip(since, now) + capacity.busy_time(since, now)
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

    /// A2.
    fn check_recovery(&mut self, place: usize, ready: Option<&Status>) {
        let Some(since) = self.health.node_since(place) else { return };
        if self.availability.nodes[place].caught_up < since {
            self.measure(Delay::Recovery, since, || format!("n{} has no fault, but has not caught up", place + 1));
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
