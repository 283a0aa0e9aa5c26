//! The command that a job's workers use, and when they have used it.

use std::ffi::OsString;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::format::shortened;

/// Every checkpoint includes the name of the command.
const MAX_COMMAND_BYTES: usize = 200;

const MAX_NOTE_BYTES: usize = 64;

/// The end of the year 9999, beyond which a time cannot be formatted.
const LATEST_MS: u64 = 253_402_300_799_000;

/// The last use of one shard. Times are in milliseconds since 1970, on the workers' clocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The label, or else the program. Versions up to 0.7 also stored the arguments, which may contain a password.
    pub command: String,
    /// A hash of the label, or else of the whole command. It is short, so that it reveals little about a secret.
    pub hash: u32,
    /// When the first worker took the shard.
    pub started_ms: u64,
    pub updated_ms: u64,
    /// Where the results are. `None` if they may be in several folders, or if a worker of version 0.3 has not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results: Option<Destination>,
    /// Details of the command, or another label under which it is accepted. Versions up to 0.4 ignore them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Whether the items that it has finished keep other commands from continuing the job.
    /// Versions up to 0.7 let different commands share a job, and do not set it.
    #[serde(default)]
    pub exclusive: bool,
}

/// Where a worker puts the output of its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Destination {
    Printed,
    /// A hash of the host's name and the folder's path.
    Folder(u32),
}

impl Usage {
    /// A use from now on.
    pub fn new(name: &str, hash: u32) -> Usage {
        let now = unix_ms();
        Usage {
            command: shortened(name, MAX_COMMAND_BYTES),
            hash,
            started_ms: now,
            updated_ms: now,
            results: None,
            note: None,
            exclusive: true,
        }
    }

    /// The hash of a command's words, or of a label as one word.
    pub fn hash_of(words: &[OsString]) -> u32 {
        let mut hash = Sha256::new();
        for word in words {
            hash.update(word.as_encoded_bytes());
            hash.update([0]);
        }
        let hash = hash.finalize();
        u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])
    }

    /// The hash as users see it, and as they give it to `--label`.
    pub fn hash_text(&self) -> String {
        format!("{:08x}", self.hash)
    }

    pub fn with_note(self, note: Option<&str>) -> Usage {
        Usage { note: note.map(|note| shortened(note, MAX_NOTE_BYTES)), ..self }
    }

    /// The same use, by a worker with this `destination`, of a shard that may have been used `earlier`.
    pub fn following(self, earlier: Option<&Usage>, destination: Destination) -> Usage {
        let started_ms = earlier.map_or(self.started_ms, |earlier| earlier.started_ms);
        let is_spread = earlier.is_some_and(|earlier| earlier.may_store_outside(destination));
        Usage { started_ms, results: (!is_spread).then_some(destination), ..self }
    }

    /// Whether results of the shard may be in a folder other than `destination`.
    pub fn may_store_outside(&self, destination: Destination) -> bool {
        self.results.is_none_or(|results| results != destination && results != Destination::Printed)
    }
}

/// The use of a whole job.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The latest record, but with the earliest start.
    pub usage: Option<Usage>,
}

impl Timeline {
    pub fn add(&mut self, shard: Option<&Usage>) {
        let Some(shard) = shard else { return };
        let usage = self.usage.get_or_insert_with(|| shard.clone());
        let started_ms = usage.started_ms.min(shard.started_ms);
        if shard.updated_ms > usage.updated_ms {
            usage.clone_from(shard);
        }
        usage.started_ms = started_ms;
    }

    /// The start, as in `2025-03-01 12:00:00 UTC`.
    pub fn started(&self) -> Option<String> {
        let time = UNIX_EPOCH + Duration::from_millis(self.usage.as_ref()?.started_ms.min(LATEST_MS));
        Some(humantime::format_rfc3339_seconds(time).to_string().replace('T', " ").replace('Z', " UTC"))
    }

    /// The time from the start until now if the job `is_running`, and otherwise until its last checkpoint.
    pub fn duration(&self, is_running: bool) -> Option<Duration> {
        let usage = self.usage.as_ref()?;
        let end = if is_running { unix_ms().max(usage.updated_ms) } else { usage.updated_ms };
        Some(Duration::from_millis(end.saturating_sub(usage.started_ms)))
    }
}

/// The current time in milliseconds since 1970.
pub fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
