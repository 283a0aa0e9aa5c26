//! The records in the cursor token of a job's shard.
//!
//! Released workers parse these records and ignore unknown fields, so every new field must be optional.

mod causes;
mod shard_items;
mod unfinished;
mod usage;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use causes::{CauseGroup, Causes};
pub use shard_items::{ShardItems, item_numbers};
pub use unfinished::Unfinished;
pub use usage::{Destination, Timeline, Usage, unix_ms};

/// The attempts and failures of the item at a shard's cursor, and what a job worker has done with the shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardState {
    /// Set while a worker runs the item. If the next holder finds it set, that worker died or lost its lease.
    /// It must stay the first field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub running: Option<Running>,
    /// How many workers died while they ran the item.
    /// It is always present, which tells this record from other workers' tokens.
    pub crashes: u32,
    /// The last failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ItemFailure>,
    /// The worker processes on which the item failed and whose machines are not yet known to be healthy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_on: Vec<FailedOn>,
    /// The shard's unfinished items, unless they are simply all from the cursor on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsplit: Option<Unfinished>,
    /// Workers of version 0.2 do not write it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// Set by the request that completes the shard: all of its items have run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub completed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    pub worker: String,
    /// A random id of the worker's process.
    pub process: u64,
    /// The size of the batch.
    pub items: u64,
    /// The item as text, shortened. Workers of version 0.2 write neither this nor the following fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item: Option<String>,
    /// When its first try on this worker began, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// The command's `GOSSIP_FENCE`. A lease's first checkpoint determines it, so only later ones have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedOn {
    pub worker: String,
    pub process: u64,
    /// How many commands had succeeded in that process.
    pub successes: u64,
    /// How many commands that process had started.
    pub started: u64,
}

impl ShardState {
    /// Keeps the encoded state within the size limit of a cursor token.
    pub const MAX_FAILED_ON: usize = 32;

    pub fn add_failed_on(&mut self, entry: FailedOn) {
        self.failed_on.retain(|other| other.process != entry.process);
        self.failed_on.push(entry);
        self.failed_on.drain(..self.failed_on.len().saturating_sub(Self::MAX_FAILED_ON));
    }

    /// Decodes a cursor's token. Returns `None` unless a job worker wrote it.
    pub fn parse(token: &[u8]) -> Option<ShardState> {
        serde_json::from_slice(token).ok().filter(|_| token.starts_with(b"{"))
    }

    /// Decodes a cursor's token. A token in any other format yields an empty state.
    pub fn decode(token: &[u8]) -> ShardState {
        ShardState::parse(token).unwrap_or_default()
    }

    /// Whether a job worker has completed the shard, given that someone has.
    /// A worker of version 0.2 leaves its last record of a running item.
    pub fn confirms_completion(&self) -> bool {
        self.completed || (self.running.is_some() && self.usage.is_none())
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a shard state is always serializable")
    }
}

/// Why an item was parked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemFailure {
    /// The item as text, or `FROM..TO` for several.
    pub item: String,
    pub worker: String,
    pub tries: u32,
    pub cause: Cause,
    /// The last lines of the command's stderr, as plain text.
    pub stderr: Vec<String>,
}

/// How the last attempt ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    ExitCode(i32),
    /// The signal's name.
    Signal(String),
    /// The command ran longer than `--stall`.
    Stalled,
    /// The worker died or lost its lease.
    WorkerDied,
    NotStarted(String),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::ExitCode(code) => write!(f, "exit code {code}"),
            Cause::Signal(name) => write!(f, "killed by {name}"),
            Cause::Stalled => f.write_str("stalled"),
            Cause::WorkerDied => f.write_str("the worker died"),
            Cause::NotStarted(error) => f.write_str(error),
        }
    }
}

impl fmt::Display for ItemFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = if self.tries == 1 { "try" } else { "tries" };
        write!(f, "{}: {} after {} {unit}", self.item, self.cause, self.tries)?;
        self.stderr.last().map_or(Ok(()), |line| write!(f, ": {line}"))
    }
}
