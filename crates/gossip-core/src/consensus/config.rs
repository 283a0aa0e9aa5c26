//! The settings of a Raft group.

use std::time::Duration;

use crate::level::Level;

/// The group's settings. The defaults suit three nodes on a busy two-core machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Raft's unit of time.
    pub tick: Duration,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: usize,
    /// The election timeout is between one and two times this many ticks. It grows on a slow network.
    pub election_ticks: usize,
    /// The limit on requests that are in the log or waiting to be proposed.
    pub max_in_flight: usize,
    /// The limit on queued requests, over all keys.
    pub max_waiters: usize,
    /// A snapshot is taken after this many entries, if their size is at least a quarter of the last snapshot's.
    pub snapshot_entries: u64,
    /// A snapshot is also taken after this many bytes of entries, or after the size of the last snapshot if that is
    /// larger. Writing snapshots therefore never costs much more than writing the log.
    pub snapshot_bytes: u64,
    /// Whether the driver encodes snapshots in the background. Otherwise the group blocks while it encodes.
    pub driver_encodes: bool,
    /// The number of entries that are kept after compaction, for followers that lag slightly.
    pub keep_entries: u64,
    /// The size limit for those entries.
    pub keep_bytes: u64,
    /// While a follower catches up from a snapshot, the leader delays taking a new snapshot until the log
    /// has grown by this many bytes.
    pub catch_up_bytes: u64,
    /// The size limit for uncommitted entries. Further requests are rejected.
    pub max_uncommitted_bytes: u64,
    /// The size limit for the entries of one message.
    pub max_message_bytes: u64,
    /// The limit on append messages in flight to one follower.
    pub max_inflight_messages: usize,
    /// A snapshot that neither arrived nor was reported lost is sent again after this timeout.
    pub snapshot_timeout: Duration,
    /// The timeout for confirming a linearizable read.
    pub read_timeout: Duration,
    /// The seed of the election jitter: different on each node.
    pub seed: u64,
    /// The highest cluster level (format version) that this node can read.
    pub knows: Level,
    /// The highest cluster level that this node allows the cluster to upgrade to.
    /// An operator can set it lower than `knows`.
    pub raise_to: Level,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            tick: Duration::from_millis(20),
            heartbeat_ticks: 2,
            election_ticks: 10,
            max_in_flight: 4096,
            max_waiters: 65_536,
            snapshot_entries: 50_000,
            snapshot_bytes: 64 << 20,
            driver_encodes: false,
            keep_entries: 10_000,
            keep_bytes: 16 << 20,
            catch_up_bytes: 0,
            max_uncommitted_bytes: 64 << 20,
            max_message_bytes: 1 << 20,
            max_inflight_messages: 256,
            snapshot_timeout: Duration::from_secs(30),
            read_timeout: Duration::from_secs(5),
            seed: 0,
            knows: Level::NEWEST,
            raise_to: Level::NEWEST,
        }
    }
}

impl Config {
    /// The shortest time without a leader after which a node starts an election.
    pub fn election_timeout(&self) -> Duration {
        self.tick * self.election_ticks as u32
    }
}
