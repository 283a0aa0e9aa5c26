//! The settings of one run, derived from its seed and fault level.

use std::fmt;
use std::str::FromStr;

use gossip_core::consensus::Config;
use gossip_testkit::rng::Stream;

use super::{Fault, FaultSet};
use crate::subject::Subject;
use crate::time::{MICRO, MILLI, Nanos, SECOND, TRUE_RATE};

/// The fault level: which faults a run injects, and how often.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Level 1: no faults.
    NoFaults,
    /// Level 2: combinations of the faults that a well-maintained cluster encounters.
    CommonFaults,
    /// Level 3: all faults, at a higher frequency. In some seeds, clocks drift beyond the margin.
    AllFaults,
    /// The seed chooses a random subset of the faults.
    Swarm,
}

impl Level {
    /// All fault levels.
    pub const ALL: [Level; 4] = [Level::NoFaults, Level::CommonFaults, Level::AllFaults, Level::Swarm];

    /// The faults that may occur at this level.
    pub fn faults(self) -> FaultSet {
        match self {
            Level::NoFaults => FaultSet::NONE,
            Level::CommonFaults => {
                [Fault::FlippedBit, Fault::DiskFull, Fault::FailedSync, Fault::WildRate, Fault::SetBackDisk]
                    .into_iter()
                    .fold(FaultSet::all(), FaultSet::without)
            }
            Level::AllFaults | Level::Swarm => FaultSet::all(),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Level::NoFaults => "1",
            Level::CommonFaults => "2",
            Level::AllFaults => "3",
            Level::Swarm => "swarm",
        })
    }
}

impl FromStr for Level {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "1" | "sunny" => Ok(Level::NoFaults),
            "2" | "stormy" => Ok(Level::CommonFaults),
            "3" | "radioactive" => Ok(Level::AllFaults),
            "swarm" => Ok(Level::Swarm),
            other => Err(format!("level {other:?} must be 1, 2, 3 or swarm")),
        }
    }
}

/// How long the run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// About a hundred operations.
    Short,
    /// A few hundred operations and a schedule of faults.
    Normal,
    /// This many seconds of faults, with the workers busy all the time.
    Long(u64),
}

/// How a worker forces evictions from the op log. Ordinary runs are too short to cause any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionBy {
    /// Evicts with many writes, in a run that is recorded in the history.
    Recorded,
    /// Evicts with many writes, in a separate, unrecorded run.
    Number,
    /// Evicts with large cursors, in a separate, unrecorded run.
    Bytes,
}

/// Which builds the nodes run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Builds {
    /// The current build throughout.
    New,
    /// The previous release throughout. No feature of a later cluster level (format version) may appear.
    Old,
    /// The previous release at first. Each node is upgraded to the current build under load.
    Upgraded,
}

impl fmt::Display for Builds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Builds::New => "new",
            Builds::Old => "old",
            Builds::Upgraded => "upgraded",
        })
    }
}

impl FromStr for Builds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let all = [Builds::New, Builds::Old, Builds::Upgraded];
        let found = all.into_iter().find(|builds| builds.to_string() == text);
        found.ok_or_else(|| format!("{text:?} must be new, old or upgraded"))
    }
}

/// The settings that are fixed before a run starts.
#[derive(Clone, Debug)]
pub struct Options {
    /// The random seed.
    pub seed: u64,
    /// The initial number of nodes.
    pub nodes: usize,
    /// The number of workers.
    pub workers: usize,
    /// The number of steps that each worker takes before the final phase.
    pub steps: u32,
    /// The minimum and maximum pause between a worker's steps.
    pub think: (Nanos, Nanos),
    /// The number of runs created at the start.
    pub runs: usize,
    /// The maximum number of root shards per run.
    pub roots: u64,
    /// The minimum and maximum lease length, in milliseconds.
    pub lease_ms: (u64, u64),
    /// Whether the nodes run the gossip protocol as well as consensus.
    pub gossip: bool,
    /// Whether gossip between two nodes is blocked at the end of the run.
    pub mute: bool,
    /// How the last worker causes evictions from the op log, if it does.
    pub eviction: Option<EvictionBy>,
    /// Whether the first workers run a distributed scan.
    pub scan: bool,
    /// Whether a liveness phase follows the fault phase.
    pub liveness: bool,
    /// The length of the fault phase. No scheduled fault starts later.
    pub fault_phase: Nanos,
    /// The mean time between two scheduled faults.
    pub fault_gap: Nanos,
    /// The enabled kinds of faults.
    pub faults: FaultSet,
    /// The network settings.
    pub net: NetOptions,
    /// The disk settings.
    pub disk: DiskOptions,
    /// The consensus settings that vary between seeds.
    pub group: GroupOptions,
    /// Which builds the nodes run.
    pub builds: Builds,
}

/// Network latency and fault probabilities.
#[derive(Clone, Copy, Debug)]
pub struct NetOptions {
    /// The minimum and maximum one-way latency without faults.
    pub delay: (Nanos, Nanos),
    /// The probability that a message is lost, in ppm.
    pub loss: u32,
    /// The probability that a message is duplicated, in ppm.
    pub duplicate: u32,
    /// The probability that a message is delayed so that later ones overtake it, in ppm.
    pub reorder: u32,
    /// The probability that a worker's request or its response is lost, in ppm.
    pub lost_answer: u32,
}

/// Disk latency.
#[derive(Clone, Copy, Debug)]
pub struct DiskOptions {
    /// The minimum and maximum time until a write is durable.
    pub sync: (Nanos, Nanos),
}

/// The randomized part of [`gossip_core::consensus::Config`].
#[derive(Clone, Copy, Debug)]
pub struct GroupOptions {
    /// The length of a Raft tick.
    pub tick: Nanos,
    /// The number of log entries between snapshots.
    pub snapshot_entries: u64,
    /// The number of log entries kept after a snapshot.
    pub keep_entries: u64,
    /// The limit on requests in flight.
    pub max_in_flight: usize,
    /// The limit on requests that are queued for a lease.
    pub max_waiters: usize,
}

impl Options {
    /// Derives the settings from `seed` and `level`. `nodes` overrides the number of nodes.
    pub fn draw(seed: u64, level: Level, length: Length, nodes: Option<usize>) -> Self {
        let mut rng = Subject::Options.stream(seed);
        // Drawn even if `nodes` overrides it, so that the later draws stay the same.
        let drawn = if rng.chance_ppm(400_000) { 5 } else { 3 };
        let faults = draw_faults(&mut rng, seed, level);
        let intensity = if level == Level::AllFaults { 4 } else { 1 };

        let (workers, steps, fault_phase) = match length {
            Length::Short => (8, 12, SECOND),
            Length::Normal => (rng.between(4, 12) as usize, rng.between(15, 40) as u32, rng.between(5, 15) * SECOND),
            Length::Long(seconds) => (10, u32::MAX, seconds * SECOND),
        };
        let think = match length {
            Length::Short => (0, 4 * MILLI),
            Length::Normal => (0, 2 * fault_phase / u64::from(steps) / 3),
            Length::Long(_) => (0, 600 * MILLI),
        };

        Options {
            seed,
            nodes: nodes.unwrap_or(if length == Length::Short { 3 } else { drawn }),
            workers,
            steps,
            think,
            runs: if length == Length::Short { 1 } else { rng.between(1, 3) as usize },
            roots: rng.between(1, 6),
            // A short run has too few gossip rounds to test anything, so skip gossip there.
            gossip: length != Length::Short,
            mute: length != Length::Short && Subject::Mute.stream(seed).chance_ppm(300_000),
            eviction: draw_eviction(seed, length),
            scan: false,
            liveness: false,
            lease_ms: (200, 200 + rng.between(1, 10) * 200),
            fault_phase,
            fault_gap: rng.between(100, 1_500) * MILLI / intensity,
            faults,
            net: draw_net(&mut rng, faults, u32::try_from(intensity).unwrap_or(1)),
            disk: draw_disk(&mut rng),
            group: draw_group(&mut rng),
            builds: draw_builds(seed, level, length),
        }
    }

    /// The same settings in liveness mode. A1 does not cover overload, so the request limits have their default values.
    #[must_use]
    pub fn with_liveness(self) -> Self {
        let Config { max_in_flight, max_waiters, .. } = Config::default();
        Options { liveness: true, group: GroupOptions { max_in_flight, max_waiters, ..self.group }, ..self }
    }

    /// The same settings without some kinds of faults.
    #[must_use]
    pub fn without(mut self, kinds: FaultSet) -> Self {
        self.faults = kinds.iter().fold(self.faults, FaultSet::without);
        let zero = |fault, ppm: &mut u32| *ppm = if kinds.has(fault) { 0 } else { *ppm };
        zero(Fault::Loss, &mut self.net.loss);
        zero(Fault::Duplicate, &mut self.net.duplicate);
        zero(Fault::Reorder, &mut self.net.reorder);
        zero(Fault::LostAnswer, &mut self.net.lost_answer);
        self
    }

    /// A clock's initial rate: exact, within the drift margin, or beyond it.
    pub fn draw_rate(&self, rng: &mut Stream, kind: Fault) -> u64 {
        if self.faults.has(Fault::WildRate) && rng.chance_ppm(300_000) {
            return wild_rate(rng);
        }
        if self.faults.has(kind) { sane_rate(rng) } else { TRUE_RATE }
    }
}

/// A rate within the drift margin.
pub fn sane_rate(rng: &mut Stream) -> u64 {
    rng.between(TRUE_RATE - MAX_SANE_SKEW, TRUE_RATE + MAX_SANE_SKEW)
}

/// A rate beyond the drift margin.
/// History checkers see this rate, and then allow two workers to rely on the same lease at once.
pub fn wild_rate(rng: &mut Stream) -> u64 {
    const BEYOND: u64 = DRIFT_MARGIN + 1;
    if rng.chance_ppm(500_000) {
        rng.between(TRUE_RATE / 2, TRUE_RATE - BEYOND)
    } else {
        rng.between(TRUE_RATE + BEYOND, TRUE_RATE * 2)
    }
}

/// The fault that this clock rate counts as, if any.
pub fn rate_fault(rate: u64, kind: Fault) -> Option<Fault> {
    match rate.abs_diff(TRUE_RATE) {
        0 => None,
        drift if drift <= MAX_SANE_SKEW => Some(kind),
        _ => Some(Fault::WildRate),
    }
}

/// Uses a separate RNG stream, so that the other settings derived from the seed are unaffected.
fn draw_eviction(seed: u64, length: Length) -> Option<EvictionBy> {
    let mut rng = Subject::EvictionBy.stream(seed);
    let kinds = [EvictionBy::Recorded, EvictionBy::Number, EvictionBy::Bytes];
    if length == Length::Short || !rng.chance_ppm(300_000) {
        return None;
    }
    Some(kinds[rng.weighted(&[40, 40, 20])])
}

/// An upgrade kills nodes, so fault level 1 has no upgrades.
fn draw_builds(seed: u64, level: Level, length: Length) -> Builds {
    let quiet = level == Level::NoFaults || length == Length::Short;
    let upgraded = !quiet && Subject::Upgrade.stream(seed).chance_ppm(300_000);
    if upgraded { Builds::Upgraded } else { Builds::New }
}

/// The drift margin in the unit of [`TRUE_RATE`].
const DRIFT_MARGIN: u64 = TRUE_RATE * gossip_check::DRIFT_MARGIN_PPM / 1_000_000;

/// Less than half of the margin, because the leader's clock may run fast while the lease holder's clock runs slow.
const MAX_SANE_SKEW: u64 = DRIFT_MARGIN * 45 / 100;

fn draw_faults(rng: &mut Stream, seed: u64, level: Level) -> FaultSet {
    let all = level.faults();
    // Clocks beyond the margin disable the check for overlapping leases, so most seeds omit them.
    let omits_wild_rate = level != Level::Swarm && rng.chance_ppm(750_000);
    let all = if omits_wild_rate { all.without(Fault::WildRate) } else { all };
    if level != Level::Swarm {
        return all;
    }
    // The probability varies by seed, so that some seeds have a single kind of fault and some have nearly all.
    let share = rng.between(1, 9) as u32 * 100_000;
    // Some fault kinds use a separate RNG stream, so that they do not affect which other faults are chosen.
    let mut separate = Subject::SwarmDelays.stream(seed);
    let exists = |fault: &Fault| match fault {
        Fault::SetBackDisk => true,
        _ if Fault::INDEPENDENT.contains(fault) => separate.chance_ppm(share),
        _ => rng.chance_ppm(share),
    };
    all.iter().filter(exists).fold(FaultSet::NONE, FaultSet::with)
}

fn draw_net(rng: &mut Stream, faults: FaultSet, intensity: u32) -> NetOptions {
    let base = rng.between(1, 10) * 100 * MICRO;
    let mut ppm = |fault, max: u64| {
        let drawn = rng.between(max / 20, max) as u32 * intensity;
        if faults.has(fault) { drawn } else { 0 }
    };
    NetOptions {
        loss: ppm(Fault::Loss, 20_000),
        duplicate: ppm(Fault::Duplicate, 20_000),
        reorder: ppm(Fault::Reorder, 30_000),
        lost_answer: ppm(Fault::LostAnswer, 20_000),
        delay: (base, base * 4),
    }
}

/// Most seeds have fast disks. The others have slow ones, on which writes queue up.
fn draw_disk(rng: &mut Stream) -> DiskOptions {
    let max = if rng.chance_ppm(250_000) { 200 } else { 20 };
    DiskOptions { sync: (50 * MICRO, 50 * MICRO + rng.between(1, max) * 100 * MICRO) }
}

fn draw_group(rng: &mut Stream) -> GroupOptions {
    let snapshot_entries = rng.between(20, 300);
    GroupOptions {
        // The bounds of A1 to A4 assume the default timeouts.
        tick: Config::default().tick.as_nanos() as Nanos,
        snapshot_entries,
        keep_entries: rng.between(0, snapshot_entries / 2),
        max_in_flight: if rng.chance_ppm(100_000) { rng.between(1, 4) as usize } else { 4096 },
        max_waiters: if rng.chance_ppm(100_000) { rng.between(1, 3) as usize } else { 65_536 },
    }
}
