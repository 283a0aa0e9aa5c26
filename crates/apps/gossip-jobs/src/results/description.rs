//! The record that makes a folder readable without the cluster. A worker writes one when it starts, and another one
//! when the job has ended.

use std::ops::Range;
use std::path::Path;

use gossip_client::Client;
use gossip_common::job::{Job, unix_ms};
use gossip_ctl::failure::Failure;
use serde::{Deserialize, Serialize};

use super::stored::{self, Stored};
use super::{Expected, Source, file, merged};

/// The positions of such a record. They are beyond the items of any job.
pub(super) const ITEMS: Range<u64> = u64::MAX - 1..u64::MAX;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Description {
    tenant: String,
    run: String,
    items: u64,
    /// Known once the job has ended.
    skipped: Option<Vec<Range<u64>>>,
    /// In milliseconds since 1970.
    pub(super) written_ms: u64,
}

impl Description {
    pub(super) fn new(client: &Client, run: &str, job: &Job, skipped: Option<Vec<Range<u64>>>) -> Description {
        let tenant = client.options().tenant.clone();
        Description { tenant, run: run.into(), items: job.items, skipped, written_ms: unix_ms() }
    }
}

/// Finds the results of the last job of this name, even if they are incomplete and those of an earlier one are not.
pub(super) fn find(root: &Path, tenant: &str, run: &str) -> Result<Option<(Expected, Stored)>, Failure> {
    let mut described = Vec::new();
    let mut candidates = Vec::new();
    for folder in stored::list(root)?.iter().filter(|folder| file::may_be_folder_of(folder, run)) {
        let stored = Stored::scan(folder)?;
        let descriptions = stored.descriptions()?;
        let skipped = descriptions.iter().rev().find_map(|description| description.skipped.clone());
        let skipped = merged(skipped.unwrap_or_default());
        let expected = |items, source| Expected { items, not_done: skipped.clone(), skipped, source };
        if let Some(last) = descriptions.last() {
            if last.tenant == tenant && last.run == run {
                described.push((last.written_ms, (expected(last.items, Source::Description), stored)));
            }
        } else if let Some(items) = stored.records.iter().map(|record| record.items.end).max() {
            candidates.push((expected(items, Source::Records), stored));
        }
    }
    candidates.extend(described.into_iter().max_by_key(|(written_ms, _)| *written_ms).map(|(_, last)| last));
    // A folder of version 0.3 has no time, but a later job has higher fences.
    let last_fence = |stored: &Stored| stored.records.iter().map(|record| record.fence).max().unwrap_or(u64::MAX);
    Ok(candidates.into_iter().max_by_key(|(_, stored)| last_fence(stored)))
}
