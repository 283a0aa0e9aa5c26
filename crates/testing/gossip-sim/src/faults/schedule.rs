//! The fault schedule, which is generated from the seed before the run starts.

use std::fmt;

use gossip_testkit::rng::Stream;

use super::options::{Builds, Options, sane_rate, wild_rate};
use super::permanent::{self, Failure};
use super::triggered::{self, Triggered};
use super::{Fault, FaultSet, slow_network};
use crate::subject::Subject;
use crate::time::{MILLI, Nanos, SECOND};

/// A scheduled fault.
#[derive(Clone, Debug)]
pub struct Planned {
    /// When the fault starts.
    pub at: Nanos,
    /// The fault's duration. Instantaneous and permanent faults ignore it.
    pub lasts: Nanos,
    /// The kind of fault.
    pub fault: Fault,
    /// The fault's effect and target.
    pub action: Action,
}

/// The effect and target of a fault. Nodes are identified by their index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// These directed links drop all messages.
    Cut(Vec<(usize, usize)>),
    /// The latency of these directed links is multiplied by the factor.
    Slow(Vec<(usize, usize)>, u64),
    /// Each link carries this many bytes per second.
    Narrow(u64),
    /// The one-way latency of all links rises by this much.
    Distant(Nanos),
    /// These directed links drop entries and snapshots.
    LoseEntries(Vec<(usize, usize)>),
    /// These directed links hold their messages.
    Hold(Vec<(usize, usize)>),
    /// These directed links alternately drop and deliver all messages.
    Flap {
        /// The affected links.
        links: Vec<(usize, usize)>,
        /// How long each cut lasts.
        down: Nanos,
        /// The time between two cuts.
        up: Nanos,
    },
    /// Chooses a node outside the healthy majority, and then turns into another action, which does not end.
    Permanent(Target, Failure),
    /// Waits for a trigger message, and then turns into another action.
    Triggered(Triggered),
    /// This worker cannot reach any node.
    CutWorker(usize),
    /// The sync latency is multiplied by the factor.
    SlowSync(Target, u64),
    /// No sync completes.
    HangDisk(Target),
    /// The next sync fails.
    FailSync(Target),
    /// Writes fail because the disk is full.
    FillDisk(Target),
    /// The process is killed, and a bit of its synced data is flipped.
    FlipBit(Target),
    /// The wall clock jumps by this many nanoseconds.
    JumpWall(Target, i64),
    /// The node's monotonic clock changes its rate.
    Rate(Target, u64),
    /// The worker's monotonic clock changes its rate.
    WorkerRate(usize, u64),
    /// The process is killed.
    Kill {
        /// The node to kill.
        target: Target,
        /// If set, the process first emits this many more consensus outputs.
        after: Option<u32>,
    },
    /// Every process is killed.
    KillAll,
    /// The process is paused.
    Pause(Target),
    /// The worker is paused.
    PauseWorker(usize),
    /// The node is removed, wiped, and added again.
    Replace(usize),
    /// Every process is killed, and this node's disk is rolled back to an older copy.
    SetBack(usize),
    /// Leadership is transferred to this node.
    Transfer(usize),
    /// The fault was omitted.
    Nothing,
}

impl Planned {
    /// Disables the fault. It stays in the schedule, so the other faults keep their indices.
    pub fn omit(&mut self) {
        self.action = Action::Nothing;
        self.lasts = 0;
    }

    /// Whether the fault belongs to one of these kinds.
    pub fn is_among(&self, kinds: FaultSet) -> bool {
        kinds.has(self.fault) || (kinds.has(Fault::Triggered) && matches!(self.action, Action::Triggered(_)))
    }

    /// Whether the workers that the fault refers to exist.
    pub fn fits(&self, options: &Options) -> bool {
        match self.action {
            Action::CutWorker(worker) | Action::PauseWorker(worker) | Action::WorkerRate(worker, _) => {
                worker < options.workers
            }
            _ => true,
        }
    }
}

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The node with this index.
    Node(usize),
    /// The node that is the leader when the fault starts.
    Leader,
}

impl fmt::Display for Planned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.fault.name(), self.action)?;
        if self.lasts > 0 { write!(f, " for {} ms", self.lasts / MILLI) } else { Ok(()) }
    }
}

/// Generates the schedule for these options.
pub fn draw(options: &Options) -> Vec<Planned> {
    let mut schedule = draw_mixed(options);
    schedule.extend(draw_set_backs(options));
    schedule.extend(triggered::draw(options));
    schedule.extend(draw_missed_membership(options));
    if options.liveness {
        schedule.extend(triggered::draw_for_exchanges(options));
        schedule.extend(slow_network::draw_permanent(options).unwrap_or_else(|| permanent::draw(options)));
    }
    schedule.extend(slow_network::draw_mixed(options));
    schedule
}

/// Uses a separate RNG stream. With five nodes, the isolated node must then catch up across a membership change.
/// With three, the leader must reject the removal until the fault ends.
fn draw_missed_membership(options: &Options) -> Vec<Planned> {
    let fault = Fault::MissedMembership;
    let mut rng = Subject::MissedMembership.stream(options.seed);
    let lasts = rng.between(1_500, 4_000) * MILLI;
    let is_enabled = options.faults.has(fault) && options.faults.has(Fault::Membership);
    if !is_enabled || lasts >= options.fault_phase || !rng.chance_ppm(300_000) {
        return Vec::new();
    }
    // Start early, while the workers are busiest, so that the leader compacts its log during the partition.
    let at = rng.between(0, (options.fault_phase - lasts) / 4);
    let isolated = rng.index(options.nodes);
    let replaced = (isolated + 1 + rng.index(options.nodes - 1)) % options.nodes;
    let cut = Action::Cut(links(options.nodes, |from, to| from == isolated || to == isolated));
    let replacement = Planned { at: at + rng.between(0, SECOND), lasts: 0, fault, action: Action::Replace(replaced) };
    // Such a node still responds to heartbeats.
    let action = if rng.chance_ppm(300_000) { Action::HangDisk(Target::Node(isolated)) } else { cut };
    vec![Planned { at, lasts, fault, action }, replacement]
}

/// Uses a separate RNG stream. The previous release does not announce its restarts, so it cannot detect a rolled-back
/// disk.
fn draw_set_backs(options: &Options) -> Vec<Planned> {
    let mut rng = Subject::SetBack.stream(options.seed);
    if !options.faults.has(Fault::SetBackDisk) || options.builds != Builds::New || !rng.chance_ppm(300_000) {
        return Vec::new();
    }
    vec![Planned {
        at: rng.between(options.fault_phase / 4, options.fault_phase),
        lasts: rng.between(50, 500) * MILLI,
        fault: Fault::SetBackDisk,
        action: Action::SetBack(rng.index(options.nodes)),
    }]
}

fn draw_mixed(options: &Options) -> Vec<Planned> {
    let mut rng = Subject::Schedule.stream(options.seed);
    let kinds: Vec<Fault> = options.faults.iter().filter(|fault| weight(*fault) > 0).collect();
    let weights: Vec<u32> = kinds.iter().map(|&fault| weight(fault)).collect();
    let mut schedule = Vec::new();
    if kinds.is_empty() {
        return schedule;
    }
    // In most seeds, the cluster has time to elect a leader before the first fault.
    let mut at = if rng.chance_ppm(800_000) { SECOND / 2 } else { 0 };
    loop {
        at += rng.between(0, 2 * options.fault_gap);
        if at >= options.fault_phase {
            return schedule;
        }
        let fault = kinds[rng.weighted(&weights)];
        let lasts = rng.between(50, 2_500) * MILLI;
        let lasts = lasts.min(options.fault_phase - at);
        schedule.push(Planned { at, lasts, fault, action: draw_action(&mut rng, options, fault) });
    }
}

/// A kind's relative frequency in the schedule. Kinds with weight 0 are injected elsewhere.
fn weight(fault: Fault) -> u32 {
    match fault {
        Fault::Loss | Fault::Duplicate | Fault::Reorder | Fault::LostAnswer => 0,
        Fault::LostTail | Fault::TornTail | Fault::ReorderedTail => 0,
        // These kinds are scheduled by their own generators.
        Fault::SetBackDisk | Fault::HoldLink | Fault::Triggered | Fault::ResumeBacklog | Fault::MissedMembership => 0,
        Fault::HungDisk | Fault::FlappingLink | Fault::CancelRetry => 0,
        Fault::NarrowLinks | Fault::DistantLinks | Fault::LostEntries => 0,
        Fault::FlippedBit | Fault::KillAll => 2,
        Fault::WildRate | Fault::WorkerRate | Fault::WallJump | Fault::SlowSync | Fault::SlowLink => 4,
        Fault::CutWorker | Fault::DiskFull | Fault::FailedSync => 4,
        Fault::NodeRate | Fault::Membership | Fault::TransferLeader => 5,
        Fault::PartitionHalves | Fault::PartitionNode | Fault::PartitionOneWay | Fault::PartitionBridge => 6,
        Fault::PauseNode | Fault::PauseLeader | Fault::Crash => 6,
        Fault::CrashBetween | Fault::PauseWorker => 10,
    }
}

fn draw_action(rng: &mut Stream, options: &Options, fault: Fault) -> Action {
    let n = options.nodes;
    let node = rng.index(n);
    let worker = rng.index(options.workers);
    let target = if rng.chance_ppm(400_000) { Target::Leader } else { Target::Node(node) };

    match fault {
        Fault::PartitionHalves => Action::Cut(both_ways(&draw_sides(rng, n, n / 2))),
        Fault::PartitionNode => Action::Cut(both_ways(&draw_sides(rng, n, 1))),
        Fault::PartitionOneWay => {
            let minority = rng.between(1, n as u64 / 2) as usize;
            Action::Cut(one_way(&draw_sides(rng, n, minority), rng.chance_ppm(500_000)))
        }
        Fault::PartitionBridge => Action::Cut(bridge(rng, n)),
        Fault::SlowLink => {
            let minority = rng.between(1, n as u64 / 2) as usize;
            Action::Slow(both_ways(&draw_sides(rng, n, minority)), rng.between(5, 60))
        }
        Fault::CutWorker => Action::CutWorker(worker),
        Fault::SlowSync => Action::SlowSync(target, rng.between(5, 100)),
        Fault::FailedSync => Action::FailSync(target),
        Fault::DiskFull => Action::FillDisk(target),
        Fault::FlippedBit => Action::FlipBit(target),
        Fault::WallJump => {
            let by = rng.between(SECOND, 600 * SECOND) as i64;
            Action::JumpWall(target, if rng.chance_ppm(500_000) { by } else { -by })
        }
        Fault::WorkerRate => Action::WorkerRate(worker, sane_rate(rng)),
        Fault::NodeRate => Action::Rate(target, sane_rate(rng)),
        Fault::WildRate if rng.chance_ppm(500_000) => Action::WorkerRate(worker, wild_rate(rng)),
        Fault::WildRate => Action::Rate(target, wild_rate(rng)),
        Fault::Crash => Action::Kill { target, after: None },
        Fault::CrashBetween => Action::Kill { target, after: Some(rng.between(0, 12) as u32) },
        Fault::KillAll => Action::KillAll,
        Fault::PauseLeader => Action::Pause(Target::Leader),
        Fault::PauseNode => Action::Pause(Target::Node(node)),
        Fault::PauseWorker => Action::PauseWorker(worker),
        Fault::Membership => Action::Replace(node),
        Fault::TransferLeader => Action::Transfer(node),
        Fault::Loss | Fault::Duplicate | Fault::Reorder | Fault::LostAnswer => unreachable!("weight 0"),
        Fault::LostTail | Fault::TornTail | Fault::ReorderedTail | Fault::SetBackDisk => unreachable!("weight 0"),
        Fault::HoldLink | Fault::Triggered | Fault::ResumeBacklog | Fault::MissedMembership => unreachable!("weight 0"),
        Fault::HungDisk | Fault::FlappingLink | Fault::CancelRetry => unreachable!("weight 0"),
        Fault::NarrowLinks | Fault::DistantLinks | Fault::LostEntries => unreachable!("weight 0"),
    }
}

/// For each node, whether it is on the minority side.
fn draw_sides(rng: &mut Stream, n: usize, small: usize) -> Vec<bool> {
    let mut nodes: Vec<usize> = (0..n).collect();
    rng.shuffle(&mut nodes);
    let mut sides = vec![false; n];
    nodes.iter().take(small).for_each(|&node| sides[node] = true);
    sides
}

pub(super) fn links(n: usize, cut: impl Fn(usize, usize) -> bool) -> Vec<(usize, usize)> {
    (0..n).flat_map(|from| (0..n).map(move |to| (from, to))).filter(|&(from, to)| from != to && cut(from, to)).collect()
}

fn both_ways(small: &[bool]) -> Vec<(usize, usize)> {
    links(small.len(), |from, to| small[from] != small[to])
}

fn one_way(small: &[bool], outward: bool) -> Vec<(usize, usize)> {
    links(small.len(), |from, to| small[from] != small[to] && small[from] == outward)
}

fn bridge(rng: &mut Stream, n: usize) -> Vec<(usize, usize)> {
    let mut nodes: Vec<usize> = (0..n).collect();
    rng.shuffle(&mut nodes);
    let middle = nodes[0];
    let half = n / 2;
    let left: Vec<usize> = nodes[1..=half].to_vec();
    links(n, |from, to| from != middle && to != middle && left.contains(&from) != left.contains(&to))
}
