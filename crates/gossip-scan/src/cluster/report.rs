//! Reads the results of a run so far: the pages that the shards' cursors reach.

use super::{ClusterError, ScanSpec};
use crate::item::{Item, Key};
use crate::mutants::{self, Mutant};
use crate::page::PageName;
use crate::store::StoreError;
use gossip_client::{Client, Consistency, RunStatus};
use std::collections::BTreeSet;

/// A run's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunProgress {
    pub ended: bool,
    /// The number of unfinished shards.
    pub open: u64,
}

/// Reads the committed items of all workers, in key order.
pub async fn read(
    client: &Client,
    run: &str,
    spec: &ScanSpec,
) -> Result<(RunProgress, impl Iterator<Item = Result<Item, StoreError>> + use<>), ClusterError> {
    // Read first: if the run has ended, the cursors below are final.
    let info = client.get_run(run, Consistency::Linearizable).await?.value;
    let progress = RunProgress { ended: info.status == RunStatus::Done, open: info.counts.active + info.counts.parked };
    let store = spec.store(run)?;
    let mut seen = BTreeSet::<PageName>::new();
    let mut pages = BTreeSet::<(Key, PageName)>::new();
    let mut after = None;
    loop {
        let list = client.list_shards(run, None, after.as_deref(), 0, Consistency::Linearizable).await?.value;
        for cursor in list.items.into_iter().filter_map(|shard| shard.cursor) {
            let mut next = std::str::from_utf8(&cursor.token).ok().and_then(PageName::parse);
            while let Some(name) = next.take().filter(|name| seen.insert(name.clone())) {
                let header = store.header(&name)?;
                next = header.before;
                pages.insert((header.first, name));
            }
        }
        after = list.next;
        if after.is_none() {
            break;
        }
    }
    if mutants::is(Mutant::ScanReportReadsOrphans) {
        for name in store.all().unwrap_or_default() {
            pages.insert((store.header(&name)?.first, name));
        }
    }
    Ok((progress, store.items(pages.into_iter().map(|(_, name)| name).collect())))
}
