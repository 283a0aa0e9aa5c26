//! The consumers of random numbers. Each has its own stream, so that its use of random values does not affect the
//! others.

use gossip_testkit::rng::Stream;

/// The consumer of a random stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The settings of the run.
    Options,
    /// The fault schedule.
    Schedule,
    /// The random choices made when a fault is injected.
    Strike(u32),
    /// The link from one party to another.
    Link(u32, u32),
    /// A node's disk.
    Disk(u32),
    /// A node's clock and election jitter.
    Node(u32),
    /// A worker's settings.
    Worker(u32),
    /// One step of a worker.
    Step(u32, u32),
    /// The simulated operator, who replaces nodes.
    Operator,
    /// Whether a worker forces evictions from the op log.
    EvictionBy,
    /// The two nodes whose gossip link is cut at the end.
    Mute,
    /// The nodes' builds and upgrade times.
    Upgrade,
    /// The node and time of the backup.
    Backup,
    /// The disk to roll back, and the time.
    SetBack,
    /// The faults that wait for a trigger.
    Triggered,
    /// How held messages and backlogs are released.
    Delays,
    /// Which of the delay faults are enabled in a swarm run.
    SwarmDelays,
    /// The sizes that a node's storage uses.
    Sizes(u32),
    /// Whether the operator sets lease limits and skips shards.
    Limits,
    /// The faults that checks apply to copies of a node's disk.
    DiskChecks(u32),
    /// The node that misses a membership change, and the time.
    MissedMembership,
    /// The triggered faults that the liveness mode adds to the fault phase.
    Exchanges,
    /// The permanent faults.
    Permanent,
    /// The probe writes.
    Probe,
    /// The queued callers that cancel during a retry.
    Cancels,
    /// The number of workers that contend in liveness mode.
    Contenders,
    /// Whether the workers use locks and a pool.
    Pools,
    /// The faults that slow all links alike.
    SlowNetwork,
}

impl Subject {
    /// This subject's stream under `seed`.
    pub fn stream(self, seed: u64) -> Stream {
        let (kind, a, b) = match self {
            Subject::Options => (1, 0, 0),
            Subject::Schedule => (2, 0, 0),
            Subject::Strike(n) => (3, n, 0),
            Subject::Link(a, b) => (4, a, b),
            Subject::Disk(n) => (5, n, 0),
            Subject::Node(n) => (6, n, 0),
            Subject::Worker(n) => (7, n, 0),
            Subject::Step(a, b) => (8, a, b),
            Subject::Operator => (9, 0, 0),
            Subject::EvictionBy => (10, 0, 0),
            Subject::Mute => (11, 0, 0),
            Subject::Upgrade => (12, 0, 0),
            Subject::Backup => (13, 0, 0),
            Subject::SetBack => (14, 0, 0),
            Subject::Triggered => (15, 0, 0),
            Subject::Delays => (16, 0, 0),
            Subject::SwarmDelays => (17, 0, 0),
            Subject::Sizes(n) => (18, n, 0),
            Subject::Limits => (23, 0, 0),
            Subject::DiskChecks(n) => (24, n, 0),
            Subject::MissedMembership => (25, 0, 0),
            Subject::Exchanges => (26, 0, 0),
            Subject::Permanent => (27, 0, 0),
            Subject::Probe => (28, 0, 0),
            Subject::Cancels => (29, 0, 0),
            Subject::Contenders => (30, 0, 0),
            Subject::SlowNetwork => (41, 0, 0),
            // With this number, none of the regression seeds uses pools.
            Subject::Pools => (37, 0, 0),
        };
        Stream::numbered(seed, kind, (u64::from(a) << 32) | u64::from(b))
    }
}
