//! How a job is stored in a run. `gossipctl` writes these records, and the status page reads them.
//!
//! A job is a run whose metadata is a [`Job`].
//! Its items are numbered from 0, and a key is an item's position in zero-padded decimal digits.
//! A shard's cursor is the position of its next item, and the cursor's token is a [`ShardState`].
//! A failed item is split off into a shard of its own, which is then parked.

mod state;

use std::ops::Range;

use serde::{Deserialize, Serialize};

pub use state::*;

/// The format version of the records in this module, and of a stored item list.
pub const FORMAT: u32 = 1;

/// A job's metadata starts with this text in every format.
const PREFIX: &str = r#"{"gossip_job":"#;

/// The description of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Always [`FORMAT`]. It must stay the first field.
    pub gossip_job: u32,
    pub kind: Kind,
    /// The number of items.
    pub items: u64,
    /// Identifies the input: `FROM..TO` for ids and dates, and the SHA-256 of a list.
    pub input: String,
    /// Free-form metadata from the user.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
    /// Random. It tells apart two creations with the same name and items, as before and after `run reset`. Version 0.2
    /// ignores it, and does not write it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
}

/// The type of a job's items.
/// A version that does not know a kind refuses the job, so a new kind needs no new [`FORMAT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Lines,
    Ids,
    Dates,
    Uuids,
    Csv,
    Jsonl,
}

impl Kind {
    /// Whether the items are stored in the cluster. Other items are computed from their position.
    pub fn is_list(self) -> bool {
        self == Kind::Lines || self.has_columns()
    }

    pub fn has_columns(self) -> bool {
        matches!(self, Kind::Csv | Kind::Jsonl)
    }
}

impl Job {
    /// Decodes a run's metadata. Returns `None` if the run is not a job.
    ///
    /// # Errors
    /// The run is a job in a format that this build cannot read.
    pub fn decode(metadata: &[u8]) -> Result<Option<Job>, String> {
        if !metadata.starts_with(PREFIX.as_bytes()) {
            return Ok(None);
        }
        match serde_json::from_slice::<Job>(metadata) {
            Ok(job) if job.gossip_job == FORMAT => Ok(Some(job)),
            _ => Err("the job was created in a format that this version cannot read; use a newer version".into()),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a job is always serializable")
    }

    /// The key of the item at `position`.
    pub fn key(&self, position: u64) -> Vec<u8> {
        let width = self.items.max(1).ilog10() as usize + 1;
        format!("{position:0width$}").into_bytes()
    }

    /// The inverse of [`Job::key`]. Returns `None` for any other key.
    pub fn position(&self, key: &[u8]) -> Option<u64> {
        let position = std::str::from_utf8(key).ok()?.parse().ok()?;
        (position <= self.items && self.key(position) == key).then_some(position)
    }

    /// The positions of the items that a shard has not processed. Pass no cursor to get all of its items.
    /// Returns `None` if a key does not belong to this job, which can happen after a manual split or checkpoint.
    pub fn remaining(&self, start: &[u8], end: &[u8], cursor: Option<&[u8]>) -> Option<Range<u64>> {
        Some(self.position(cursor.unwrap_or(start))?..self.position(end)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(items: u64) -> Job {
        Job {
            gossip_job: FORMAT,
            kind: Kind::Ids,
            items,
            input: format!("0..{items}"),
            metadata: String::new(),
            id: String::new(),
        }
    }

    #[test]
    fn keys_sort_like_positions() {
        for items in [1, 9, 10, 999, 1_000, u64::MAX] {
            let job = job(items);
            let mut positions = vec![0, items / 100, items / 2, items - 1, items];
            positions.dedup();
            assert!(positions.windows(2).all(|pair| job.key(pair[0]) < job.key(pair[1])), "{items}");
            assert!(positions.iter().all(|&position| job.position(&job.key(position)) == Some(position)));
        }
    }

    #[test]
    fn foreign_keys_have_no_position() {
        for key in ["", "5", "0005", "+05", "101", "00a"] {
            assert_eq!(job(100).position(key.as_bytes()), None, "{key}");
        }
        assert_eq!(job(100).remaining(b"010", b"020", Some(b"015")), Some(15..20));
        assert_eq!(job(100).remaining(b"010", b"02", None), None);
    }

    #[test]
    fn a_newer_format_is_not_mistaken_for_a_plain_run() {
        assert_eq!(Job::decode(&job(5).encode()), Ok(Some(job(5))));
        assert_eq!(Job::decode(br#"{"kind":"ids"}"#), Ok(None));
        assert!(Job::decode(&Job { gossip_job: 2, ..job(5) }.encode()).unwrap_err().contains("newer version"));
        let unknown_kind = br#"{"gossip_job":1,"kind":"other","items":5,"input":""}"#;
        assert!(Job::decode(unknown_kind).unwrap_err().contains("newer version"));
    }
}
