//! Generates single faults from a seed. Stored seeds depend on the order of the random choices.

use gossip_check::DRIFT_MARGIN_PPM;

use super::planner::LEAD_OUT_MS;
use super::{
    Action, ClientFault, CustomStep, Damage, FaultTarget, LinkFault, Nemesis, PartitionShape, Skew, SlowNodes, Step,
};
use crate::rng::Stream;

/// The parameters that a schedule depends on.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Nodes of the cluster.
    pub nodes: usize,
    /// Harness workers.
    pub workers: usize,
    /// Milliseconds of load.
    pub time_limit_ms: u64,
    /// The workload's lease duration. Faults that must last longer than a lease are extended.
    pub lease_ms: u64,
}

/// Less than half the drift margin, so that a fast and a slow clock together stay within it.
const MILD_SKEW_PPM: u64 = DRIFT_MARGIN_PPM * 2 / 5;
/// Even half of this skew exceeds the drift margin.
const STRONG_SKEW_PPM: u64 = DRIFT_MARGIN_PPM * 4;
const _: () = assert!(STRONG_SKEW_PPM < 1_000_000, "a slow clock must still move forward");

/// The longest default time between two faults.
pub(super) const LONGEST_CALM_MS: u64 = 3_500;

/// Longer than the failure detector needs: 30 s for a suspicion that no other node confirms.
/// At the default rates it is also long enough for log compaction,
/// so that the node catches up from a snapshot.
pub(super) const LONG_FAULT_MS: u64 = 45_000;

/// Longer than the 15 s within which a slow leader must hand over.
const SLOW_LEADER_MS: u64 = 20_000;
/// Longer than the outage that invariant A1 allows for the slowest syncs.
const SLOW_DISK_MS: u64 = 12_000;

/// The lengths of extended faults. They outlast the bounds of invariants A1 to A4 by several client timeouts.
const EXTENDED_FAULT_MS: [u64; 2] = [8_000, 12_000];
/// A time without faults that outlasts the bound of invariant A2, so that the next fault cannot hide a stuck node.
pub(super) const EXTENDED_CALM_MS: u64 = 7_500;

/// Long enough for the cluster to settle after another fault, and then for two large writes.
const NARROW_LINKS_MS: u64 = 16_000;
/// The bytes per second of narrow links. All of them carry the usual load easily.
const LINK_RATES: [u64; 3] = [256 << 10, 512 << 10, 1 << 20];

/// A sequence of faults that is being generated.
pub(super) struct Plan {
    pub(super) rng: Stream,
    pub(super) shape: Shape,
    pub(super) steps: Vec<Step>,
    /// How many faults each nemesis has injected so far.
    pub(super) round: u64,
    /// The mean length of faults and of the time between them, if the user chose it.
    pub(super) interval_ms: Option<u64>,
    /// The next fault lasts [`LONG_FAULT_MS`].
    pub(super) is_long: bool,
    /// The length of the next fault, if it is extended.
    extended_ms: Option<u64>,
    /// The time that later nemeses of a list need for their first faults.
    pub(super) reserved_ms: u64,
    /// All narrow links of a run have one rate, because the size of the large writes follows from it.
    link_rate: Option<u64>,
}

impl Plan {
    pub(super) fn new(rng: Stream, shape: Shape, interval_ms: Option<u64>) -> Self {
        Plan {
            rng,
            shape,
            steps: Vec::new(),
            round: 0,
            interval_ms,
            is_long: false,
            extended_ms: None,
            reserved_ms: 0,
            link_rate: None,
        }
    }

    /// How long a fault or a calm that begins at `at` may last.
    pub(super) fn room(&self, at: u64) -> u64 {
        self.shape.time_limit_ms.saturating_sub(at + self.reserved_ms + LEAD_OUT_MS)
    }

    /// Extends the next fault with this chance, if there is room for it.
    pub(super) fn maybe_extend(&mut self, at: u64, percent: u64) {
        let [shortest, longest] = EXTENDED_FAULT_MS;
        let length = self.rng.between(shortest, longest);
        // Some faults begin with a short preparation.
        let fits = length + 500 <= self.room(at);
        self.extended_ms = (self.rng.chance(percent) && fits).then_some(length);
    }

    fn around_interval(&mut self) -> Option<u64> {
        self.interval_ms.map(|interval| self.rng.between(interval / 2, interval * 3 / 2))
    }

    /// A fault's length: by default between `shortest` and two lease durations.
    fn length(&mut self, shortest: u64) -> u64 {
        if self.is_long {
            return LONG_FAULT_MS;
        }
        self.around_interval()
            .or(self.extended_ms)
            .unwrap_or_else(|| self.rng.between(shortest, self.shape.lease_ms * 2))
    }

    pub(super) fn step(&mut self, at_ms: u64, action: Action) {
        self.steps.push(Step { at_ms, action });
    }

    /// The recovery time after a fault: for elections, and for catching up after a membership change.
    pub(super) fn calm(&mut self, nemesis: Nemesis) -> u64 {
        if let Some(calm) = self.around_interval() {
            return calm;
        }
        match nemesis {
            Nemesis::Membership | Nemesis::DamageDisk => self.rng.between(2_000, LONGEST_CALM_MS),
            Nemesis::FlakyLinks => self.rng.between(500, 1_500),
            _ => self.rng.between(1_000, 3_000),
        }
    }

    /// A duration longer than the lease duration.
    pub(super) fn past_a_lease(&mut self) -> u64 {
        let lease = self.shape.lease_ms;
        self.length(lease + lease / 4)
    }

    /// Picks a node: the current leader in about a third of cases.
    pub(super) fn who(&mut self) -> FaultTarget {
        let node = self.rng.below(self.shape.nodes as u64) as usize;
        if self.rng.chance(35) { FaultTarget::Leader(node) } else { FaultTarget::Node(node) }
    }

    /// Adds one fault and its end, and returns its duration.
    pub(super) fn fault(&mut self, nemesis: Nemesis, at: u64) -> u64 {
        match nemesis {
            Nemesis::None => self.shape.time_limit_ms,
            Nemesis::PartitionRandomHalves => self.halves(at),
            Nemesis::PartitionRandomNode => self.isolate(at),
            Nemesis::PartitionAsymmetric => self.asymmetric(at),
            Nemesis::PartitionRing => self.ring(at),
            Nemesis::KillRandomNode => self.kill(at),
            Nemesis::PauseRandomNode => self.pause(at),
            Nemesis::ClockSkew => self.skew(at, MILD_SKEW_PPM),
            Nemesis::ClockSkewStrong => self.skew(at, STRONG_SKEW_PPM),
            Nemesis::Membership => self.membership(at),
            Nemesis::FlakyLinks => self.flaky(at),
            Nemesis::DamageDisk => self.damage(at),
            Nemesis::PowerLoss => self.power_loss(at),
            Nemesis::Upgrade => self.upgrade(at),
            Nemesis::SlowDisk => self.slow_disk(at),
            Nemesis::NarrowLinks => self.narrow_links(at),
            Nemesis::FaultPoints => self.fault_at_point(at),
            Nemesis::Custom => self.custom(at),
            Nemesis::Combined => unreachable!("it is planned one kind of fault at a time"),
            Nemesis::Reconfigure => unreachable!("its changes are planned after all other faults"),
            Nemesis::Turns(_) => unreachable!("a list of nemeses is planned one nemesis at a time"),
        }
    }

    pub(super) fn during(&mut self, at: u64, length: u64, start: Action, stop: Action) -> u64 {
        self.step(at, start);
        self.step(at + length, stop);
        length
    }

    /// The steps visit the nodes in turn.
    fn custom(&mut self, at: u64) -> u64 {
        let node = FaultTarget::Node(self.round as usize % self.shape.nodes);
        let millis = self.past_a_lease();
        let step = CustomStep { name: None, round: self.round, millis, nodes: vec![node], effects: Vec::new() };
        self.step(at, Action::Custom(step));
        millis
    }

    fn how(&mut self) -> LinkFault {
        match self.rng.below(4) {
            0 => LinkFault::Tear { after: self.rng.between(1, 4_000) },
            _ => LinkFault::Drop,
        }
    }

    fn partition(&mut self, at: u64, cut: PartitionShape) -> u64 {
        let how = self.how();
        let length = self.past_a_lease();
        self.during(at, length, Action::StartPartition(cut, how), Action::StopPartition)
    }

    fn halves(&mut self, at: u64) -> u64 {
        let mut nodes: Vec<usize> = (0..self.shape.nodes).collect();
        self.rng.shuffle(&mut nodes);
        let mut minority = nodes[..(self.shape.nodes - 1) / 2].to_vec();
        if minority.is_empty() {
            minority.push(nodes[0]);
        }
        minority.sort_unstable();
        self.partition(at, PartitionShape::Halves(minority))
    }

    fn ring(&mut self, at: u64) -> u64 {
        let mut nodes: Vec<usize> = (0..self.shape.nodes).collect();
        self.rng.shuffle(&mut nodes);
        self.partition(at, PartitionShape::Ring(nodes))
    }

    fn isolate(&mut self, at: u64) -> u64 {
        let who = self.who();
        self.partition(at, PartitionShape::Isolate(who))
    }

    fn asymmetric(&mut self, at: u64) -> u64 {
        let who = self.who();
        // The partition shapes alternate, so that even a short run has each of them.
        let cut = match (self.round + self.rng.below(2)) % 3 {
            0 => PartitionShape::Deaf(who),
            1 => PartitionShape::Mute(who),
            _ if self.shape.nodes > 2 => PartitionShape::Bridge(who),
            _ => PartitionShape::Deaf(who),
        };
        self.partition(at, cut)
    }

    fn kill(&mut self, at: u64) -> u64 {
        let victims = match self.rng.below(5) {
            // The other nodes must keep writing, or no log is compacted.
            _ if self.is_long => vec![self.who()],
            0 => (0..self.shape.nodes).map(FaultTarget::Node).collect(),
            1 if self.shape.nodes > 4 => vec![FaultTarget::Node(0), FaultTarget::Leader(self.shape.nodes - 1)],
            _ => vec![self.who()],
        };
        let length = self.length(300);
        self.during(at, length, Action::Kill(victims), Action::Start)
    }

    /// A random majority of the nodes.
    pub(super) fn majority(&mut self) -> Vec<FaultTarget> {
        let mut nodes: Vec<FaultTarget> = (0..self.shape.nodes).map(FaultTarget::Node).collect();
        self.rng.shuffle(&mut nodes);
        nodes.truncate(self.shape.nodes / 2 + 1);
        nodes
    }

    /// Slow syncs leave more writes unsynced at the moment of the power loss.
    /// A follower that acknowledges too early is detected only if the leader, which has the write, stays down.
    fn power_loss(&mut self, at: u64) -> u64 {
        let all: Vec<FaultTarget> = (0..self.shape.nodes).map(FaultTarget::Node).collect();
        let (slow, victims) = match self.round % 4 {
            _ if self.is_long => (SlowNodes::One(self.who()), vec![self.who()]),
            0 => (SlowNodes::Followers, all),
            1 => (SlowNodes::All, all),
            2 => (SlowNodes::One(self.who()), self.majority()),
            _ => (SlowNodes::One(self.who()), vec![self.who()]),
        };
        let millis = self.rng.between(50, 250);
        let length = self.past_a_lease();
        let slow_for = (length / 4).min(500);
        self.step(at, Action::SlowSync(slow, millis));
        self.step(at + slow_for, Action::PowerLoss(victims));
        self.step(at + slow_for, Action::ResetSync);
        if slow == SlowNodes::Followers {
            self.step(at + slow_for, Action::StartFollowers);
        }
        // The period of slow syncs does not count toward a long fault's length.
        let length = if self.is_long { length + 500 } else { length };
        self.step(at + length, Action::Start);
        length
    }

    /// The length of a fault that must outlast a bound. The last fault is shortened to end with the load.
    fn extended_length(&mut self, at: u64, wanted: u64) -> u64 {
        let usual = self.past_a_lease();
        if self.interval_ms.is_some() {
            return usual;
        }
        usual.max(wanted.min(self.room(at)))
    }

    fn narrow_links(&mut self, at: u64) -> u64 {
        let rate = *self.link_rate.get_or_insert_with(|| *self.rng.pick(&LINK_RATES));
        let length = self.extended_length(at, NARROW_LINKS_MS);
        self.during(at, length, Action::NarrowLinks(rate), Action::WidenLinks)
    }

    /// Slows the leader, all nodes and a follower in turn.
    fn slow_disk(&mut self, at: u64) -> u64 {
        let slow = self.slow_nodes(self.round);
        let wanted = if matches!(slow, SlowNodes::One(FaultTarget::Leader(_))) { SLOW_LEADER_MS } else { SLOW_DISK_MS };
        let length = self.extended_length(at, wanted);
        self.slow_down(at, length, slow)
    }

    pub(super) fn slow_nodes(&mut self, turn: u64) -> SlowNodes {
        let node = self.rng.below(self.shape.nodes as u64) as usize;
        match turn % 3 {
            _ if self.shape.nodes == 1 => SlowNodes::All,
            0 => SlowNodes::One(FaultTarget::Leader(node)),
            1 => SlowNodes::All,
            _ => SlowNodes::One(FaultTarget::Follower(node)),
        }
    }

    /// The delay is equally often below an election timeout, below a client's timeout, and around or above both.
    pub(super) fn slow_down(&mut self, at: u64, length: u64, slow: SlowNodes) -> u64 {
        let (least, most) = *self.rng.pick(&[(50, 200), (200, 800), (800, 2_000)]);
        let millis = self.rng.between(least, most);
        self.during(at, length, Action::SlowDisk(slow, millis), Action::ResetDisk)
    }

    /// Pauses nodes in two out of three cases, and lease holders in two out of three cases.
    fn pause(&mut self, at: u64) -> u64 {
        let length = self.past_a_lease();
        let kind = (self.round + self.rng.below(2)) % 3;
        if kind != 2 || self.is_long {
            let who = self.who();
            self.during(at, length, Action::Pause(vec![who]), Action::Resume);
        }
        if kind != 0 {
            self.pause_workers(at, length);
        }
        length
    }

    pub(super) fn pause_workers(&mut self, at: u64, length: u64) {
        let mut workers: Vec<usize> = (0..self.shape.workers).collect();
        self.rng.shuffle(&mut workers);
        workers.truncate((self.shape.workers / 2).max(1));
        workers.sort_unstable();
        // A longer pause would expose no further bugs, and would reduce the load.
        self.during(at, length.min(self.shape.lease_ms * 2), Action::PauseWorkers(workers), Action::ResumeWorkers);
    }

    /// Each node's wall clock jumps independently. Rates deviate by between `ppm / 2` and `ppm`.
    fn skew(&mut self, at: u64, ppm: u64) -> u64 {
        let mut skews = Vec::new();
        for node in 0..self.shape.nodes {
            let magnitude = *self.rng.pick(&[2_000, 20_000, 90_000, 600_000]);
            let wall = self.rng.between(magnitude / 2, magnitude) as i64;
            let off = self.rng.between(ppm / 2, ppm) as u32;
            let ahead = self.rng.chance(50);
            let fast = self.rng.chance(50);
            let rate_ppm = if fast { 1_000_000 + off } else { 1_000_000 - off };
            skews.push((FaultTarget::Node(node), Skew { wall_ms: if ahead { wall } else { -wall }, rate_ppm }));
        }
        let length = self.past_a_lease();
        self.during(at, length, Action::Skew(skews), Action::ResetClock)
    }

    fn membership(&mut self, at: u64) -> u64 {
        let who = self.who();
        let length = self.length(1_000);
        self.during(at, length, Action::Shrink(who), Action::Grow)
    }

    /// Upgrades one node, then two, possibly including the leader. Upgrading all would prevent a rollback.
    fn upgrade(&mut self, at: u64) -> u64 {
        let mut nodes: Vec<usize> = (0..self.shape.nodes).collect();
        self.rng.shuffle(&mut nodes);
        let length = self.past_a_lease();
        for (&node, wait) in nodes[..2].iter().zip([0, length / 3]) {
            self.step(at + wait, Action::Upgrade(vec![FaultTarget::Node(node)]));
            self.step(at + length - wait, Action::Downgrade(vec![FaultTarget::Node(node)]));
        }
        length
    }

    /// The offset is within the written bytes, so that acknowledged data is damaged.
    fn damage(&mut self, at: u64) -> u64 {
        let who = self.who();
        let length = self.length(1_000);
        let place = self.rng.between(50, 900);
        let damage = *self.rng.pick(&[
            Damage::Flip { at: place },
            Damage::Truncate { at: place },
            Damage::Copy { at: place },
            Damage::Restore { at: place },
        ]);
        self.during(at, length, Action::DamageDisk(who, damage), Action::Grow)
    }

    fn client_fault(&mut self) -> ClientFault {
        let late = self.shape.lease_ms / 4;
        match (self.round + self.rng.below(2)) % 4 {
            0 => ClientFault::LoseAnswers,
            1 => ClientFault::DelayAnswers { millis: self.rng.between(late, late * 3) },
            2 => ClientFault::Duplicate,
            _ => ClientFault::Hang,
        }
    }

    fn flaky(&mut self, at: u64) -> u64 {
        let who = self.who();
        let fault = self.client_fault();
        let length = self.past_a_lease();
        self.during(at, length, Action::StartClientFault(who, fault), Action::StopClientFault);
        if self.rng.chance(50) {
            let how = match self.rng.below(2) {
                0 => LinkFault::Delay { millis: self.rng.between(20, 150) },
                _ => LinkFault::Throttle { bytes_per_second: self.rng.between(4_000, 40_000) },
            };
            let who = self.who();
            self.during(at, length, Action::StartPartition(PartitionShape::Isolate(who), how), Action::StopPartition);
        }
        length
    }

    pub(super) fn client_only(&mut self, at: u64) -> u64 {
        let who = self.who();
        let fault = self.client_fault();
        let length = self.past_a_lease();
        self.during(at, length, Action::StartClientFault(who, fault), Action::StopClientFault)
    }
}
