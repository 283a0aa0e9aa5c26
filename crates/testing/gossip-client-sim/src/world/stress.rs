//! The conditions that a seed adds to its schedule. Each seed enables a random subset, because one can hide another.

use std::cell::RefCell;

use gossip_testkit::rng::Stream;

use super::findings::count;

thread_local! {
    static ENABLED: RefCell<Vec<Stress>> = RefCell::default();
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stress {
    /// After a cut, the old connections stay silent, as when a firewall has forgotten them.
    DeadConnections,
    /// Single connections deliver nothing for a moment, so that others overtake them.
    StalledConnections,
    /// Writes to a cut link soon block, so that the sender's queues fill.
    SmallSocketBuffers,
    /// Snapshots, digests and other background work start late.
    SlowThreads,
    /// Processes are killed between a write and its sync.
    KillsInWrites,
    /// A node that is to be killed runs out of disk space first.
    FullDisks,
    /// The syncs of a slow disk hang until the fault ends.
    HungDisks,
    /// Faults strike the nodes that have a rare event.
    Strikes,
    /// Clients stop reading their streams, and then continue or leave.
    SlowReaders,
    /// The whole load pauses for some seconds.
    Pause,
    /// A worker requests many locks at once.
    Bursts,
    /// A worker has a second client, whose deadline is shorter than a commit.
    ImpatientCalls,
    /// The leader is asked to hand over to a follower that a fault has just hit.
    FailingTransfers,
}

/// Each with the percentage of the seeds that have it, and its name in a sweep's coverage.
const TABLE: [(Stress, u64, &str); 13] = [
    (Stress::DeadConnections, 50, "dead connections"),
    (Stress::StalledConnections, 15, "stalled connections"),
    (Stress::SmallSocketBuffers, 40, "blocked sockets"),
    (Stress::SlowThreads, 50, "slow threads"),
    (Stress::KillsInWrites, 40, "kills in a write"),
    (Stress::FullDisks, 30, "full disks"),
    (Stress::HungDisks, 40, "hung disks"),
    (Stress::Strikes, 60, "strikes at rare events"),
    (Stress::SlowReaders, 25, "slow readers"),
    (Stress::Pause, 25, "paused callers"),
    (Stress::Bursts, 15, "bursts"),
    (Stress::ImpatientCalls, 20, "impatient calls"),
    (Stress::FailingTransfers, 30, "failed transfers"),
];

pub(crate) fn draw(seed: u64) -> Vec<Stress> {
    let mut random = Stream::new(seed, "stress");
    TABLE.iter().filter(|(_, percent, _)| random.chance(*percent)).map(|(stress, ..)| *stress).collect()
}

/// Enables exactly these.
pub(crate) fn enable(stresses: &[Stress]) {
    ENABLED.set(stresses.to_vec());
    TABLE.iter().for_each(|(stress, ..)| stress.count(0));
}

impl Stress {
    pub(crate) fn is_on(self) -> bool {
        ENABLED.with_borrow(|enabled| enabled.contains(&self))
    }

    /// Records how often it had an effect.
    pub(crate) fn count(self, times: usize) {
        let (.., name) = TABLE.iter().find(|(stress, ..)| *stress == self).expect("each has a row");
        count(&format!("stress: {name}"), times);
    }
}
