//! Chooses a seed's cluster, load and faults.

use std::ops::Range;

use clap::Parser;
use gossip_testkit::rng::Stream;
use gossip_testkit::schedule::{Action, LinkFault, Nemesis, Planner, Schedule, Shape, node_name};
use gossip_testkit::tuning::Tuning;
use gossip_worker::config::{Cli, Settings};

use crate::inputs::Inputs;
use crate::world::hosts::WORKERS;
use crate::world::nodes::{self, FIRST_PORT};
use crate::world::recovery::DATA;
use crate::world::stress::{self, Stress};
use crate::world::time::Millis;

/// When the load and the schedule begin. The cluster has formed by then.
pub(crate) const START: Millis = 1_000;
/// Only the longest have room for faults that outlast the bounds of availability several times.
const PLANNED_LENGTHS: [Millis; 4] = [8_000, 8_000, 12_000, 22_000];
/// How long the load continues after the last step of a stored schedule.
const AFTER_LAST_STEP: Millis = 4_000;
/// The time without faults that follows with [`Extra::LowDisk`], so that the leader learns of every disk.
const LOW_DISK_TAIL: Millis = 7_000;
/// The size of each memory budget with [`Extra::Floods`].
pub(crate) const SMALL_BUDGET: u32 = 256 << 10;

/// The machines of a seed with [`Extra::Lifecycle`].
const MACHINES: usize = 7;
/// The longest time that one cluster of such a seed usually has load.
const LIFETIME: Millis = 40_000;

/// The part of a seed that runs beside the workers. These exclude each other, because the contract load's model knows
/// neither addresses that change nor the limits of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extra {
    Contract,
    /// The workers also share a pool, whose items fail on one of them.
    Pool,
    /// The first node that restarts gets a new address.
    Moves,
    /// A minority of the nodes, or all of them, run low on disk space.
    LowDisk,
    /// Clients exhaust the memory for requests, and the connections.
    Floods,
    /// The operator founds, changes and restores the cluster. Its steps choose the faults, instead of a schedule.
    Lifecycle,
}

/// A load that follows the others, on the recovered cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Experiment {
    IdleElections,
    NarrowLink,
    SlowCommits,
    Outage,
    RejectedTenant,
    SavingItems,
    LostResponses,
}

impl Experiment {
    /// Whether it works on the common run of 80 shards.
    pub(crate) fn needs_run(self) -> bool {
        EXPERIMENTS.contains(&self)
    }
}

/// Those that any seed can end with.
const EXPERIMENTS: [Experiment; 4] =
    [Experiment::IdleElections, Experiment::NarrowLink, Experiment::SlowCommits, Experiment::Outage];

#[derive(Debug)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    /// The number of machines. Only with [`Extra::Lifecycle`], some are not in the cluster.
    pub(crate) nodes: usize,
    /// The number of clusters that follow each other. Each has a history of its own.
    pub(crate) clusters: usize,
    pub(crate) schedule: Schedule,
    pub(crate) stresses: Vec<Stress>,
    /// The time of [`Stress::Pause`].
    pub(crate) pause: Range<Millis>,
    pub(crate) experiment: Option<Experiment>,
    /// No new work starts after this time.
    pub(crate) end: Millis,
    pub(crate) extra: Extra,
    /// Whether the nodes forward writes without a header.
    pub(crate) forwards: bool,
    pub(crate) snapshot_entries: u64,
    pub(crate) mutant: Option<String>,
}

impl Scenario {
    pub(crate) fn new(seed: u64, inputs: &Inputs) -> Self {
        let mut random = Stream::new(seed, "lifecycle");
        let is_drawn = random.chance(25) && inputs.nodes.is_none();
        let scenario = Scenario::with_fixed_members(seed, inputs);
        if !is_drawn && !inputs.lifecycle {
            return scenario;
        }

        let clusters = *random.pick(&[1, 2, 2, 3]);
        let no_faults = Shape { nodes: MACHINES, workers: WORKERS, time_limit_ms: LIFETIME, lease_ms: 1_500 };
        Scenario {
            nodes: MACHINES,
            clusters,
            schedule: Planner::default().build(Nemesis::None, seed, no_faults),
            experiment: None,
            end: START + LIFETIME * clusters as Millis,
            extra: Extra::Lifecycle,
            ..scenario
        }
    }

    fn with_fixed_members(seed: u64, inputs: &Inputs) -> Self {
        use Extra::{Contract, Floods, LowDisk, Moves, Pool};
        let mut random = Stream::new(seed, "scenario");
        let nodes = inputs.nodes.unwrap_or(*random.pick(&[3, 3, 5]));
        let extra = *random.pick(&[Contract, Contract, Pool, Moves, LowDisk, Floods]);
        let planned_length = *random.pick(&PLANNED_LENGTHS);

        // Nothing else may depend on the schedule's origin, so that a seed with its own schedule is the same run.
        let schedule = inputs.schedule.clone().unwrap_or_else(|| plan(seed, nodes, planned_length, extra));
        let last_step = schedule.steps.last().map_or(0, |step| step.at_ms);
        let length = if last_step <= planned_length { planned_length } else { last_step + AFTER_LAST_STEP };
        let end = START + length + if extra == LowDisk { LOW_DISK_TAIL } else { 0 };

        let snapshot_entries = *random.pick(&[16, 60, 200, 50_000]);
        // The contract load expects each node to respond itself.
        let forwards = random.chance(50) && extra != Contract;

        // The model of the contract load expects room for new data.
        let mut stresses = stress::draw(seed);
        stresses.retain(|stress| *stress != Stress::FullDisks || extra != Contract);
        let pause_start = START + random.between(1_000, planned_length / 2);
        let pause = pause_start..pause_start + random.between(1_000, planned_length / 2);
        // Disks that were low on space may still refuse the experiment's run.
        let has_experiment = random.chance(20) && nodes > 1 && extra != LowDisk;
        let experiment = has_experiment.then(|| *random.pick(&EXPERIMENTS));
        let application = match extra {
            // Only a small budget lets one caller overload its tenant.
            Floods => Some(Experiment::RejectedTenant),
            Pool => Some(Experiment::SavingItems),
            Moves => Some(Experiment::LostResponses),
            _ => None,
        };
        let experiment = experiment.or(application.filter(|_| random.chance(35)));
        let mutant = inputs.mutant.clone();
        Scenario {
            seed,
            nodes,
            clusters: 1,
            schedule,
            stresses,
            pause,
            experiment,
            end,
            extra,
            forwards,
            snapshot_entries,
            mutant,
        }
    }

    /// The first line of the trace.
    pub(crate) fn describe(&self) -> String {
        let Scenario { seed, nodes, extra, stresses, experiment, .. } = self;
        format!("seed {seed}: {nodes} nodes, {extra:?}, {stresses:?}, experiment {experiment:?}")
    }

    /// The settings with which a node starts now.
    pub(crate) fn settings(&self, node: usize) -> Settings {
        let port = nodes::with(node, |node| node.port);
        let nodes::Flags { founders, seeds } = nodes::with(node, |node| node.flags.clone());
        let mut flags = vec![
            "gossip-worker".to_owned(),
            format!("--id={}", node_name(node)),
            format!("--listen=0.0.0.0:{port}"),
            format!("--data={DATA}"),
            "--memory-mib=1024".into(),
            "--threads=1".into(),
            "--compare-interval-s=6".into(),
            "--insecure".into(),
            "--unsafe-testing".into(),
            format!("--tuning={}", Tuning::draw(self.seed).variable),
        ];

        if !founders.is_empty() {
            flags.push(format!("--peers={}", peers_flag(&founders)));
        }
        if !seeds.is_empty() {
            flags.push(format!("--join={}", nodes::addresses(&seeds).join(",")));
        }
        if founders.is_empty() || port != FIRST_PORT {
            flags.push(format!("--advertise={}", nodes::address(node)));
        }
        flags.extend(self.forwards.then(|| "--forward-writes".into()));
        flags.extend(self.mutant.iter().map(|mutant| format!("--mutant={mutant}")));

        let mut settings = parse::<Cli>(flags).node.settings().expect("the simulation's flags are valid");
        // Only the operator of a lifecycle runs `gossipctl init`.
        settings.is_dev = founders.len() == 1 && self.extra != Extra::Lifecycle;
        // The flags allow no values that are this small.
        settings.group.snapshot_entries = self.snapshot_entries;
        settings.group.keep_entries = settings.group.keep_entries.min(self.snapshot_entries / 2);
        if self.extra == Extra::Floods {
            settings.in_flight_bytes = SMALL_BUDGET;
        }
        settings
    }
}

/// The value of `--peers`.
pub(crate) fn peers_flag(founders: &[usize]) -> String {
    let names = founders.iter().copied().map(node_name);
    names.map(|name| format!("{name}={name}:{FIRST_PORT}")).collect::<Vec<_>>().join(",")
}

/// Parses a command line. Ignores the environment, which must not affect a seed.
pub(crate) fn parse<Command: Parser>(words: Vec<String>) -> Command {
    let matches = Command::command().mut_args(|flag| flag.env(None)).get_matches_from(words);
    Command::from_arg_matches(&matches).expect("the flags were parsed")
}

fn plan(seed: u64, nodes: usize, length: Millis, extra: Extra) -> Schedule {
    let mut random = Stream::new(seed, "plan");
    let fits = |nemesis: &Nemesis| *nemesis != Nemesis::None && nemesis.min_nodes() <= nodes;
    let mut choices: Vec<Nemesis> = Nemesis::matrix().filter(fits).collect();
    // Only a power loss shows a missing sync.
    choices.push(Nemesis::PowerLoss);
    let first = match extra {
        Extra::Moves => Nemesis::KillRandomNode,
        Extra::Floods => Nemesis::FlakyLinks,
        _ => *random.pick(&choices),
    };
    let mut parts = vec![first, *random.pick(&choices)];
    // Fault points cannot overlap with other faults.
    if parts.contains(&Nemesis::FaultPoints) {
        parts = vec![Nemesis::FaultPoints];
    }

    let planner = Planner {
        interval_ms: *random.pick(&[None, None, Some(400), Some(1_500)]),
        overlap: random.chance(50),
        ..Planner::default()
    };
    let shape = Shape { nodes, workers: WORKERS, time_limit_ms: length, lease_ms: *random.pick(&[1_500, 2_500]) };
    let mut schedule = planner.build(Nemesis::turns(&parts), seed, shape);

    for step in &mut schedule.steps {
        // The latency also jumps by more than an election timeout.
        if let Action::StartPartition(_, LinkFault::Delay { millis }) = &mut step.action {
            *millis *= random.between(1, 3);
        }
    }
    schedule
}
