//! Reads the results of a run so far: the pages that are reachable from the shards' cursors.

use super::{ClusterError, ScanSpec};
use crate::item::{Item, Key};
use crate::mutants::{self, Mutant};
use crate::page::PageName;
use crate::store::{PageStore, StoreError};
use gossip_client::{Client, Consistency, RunStatus};
use std::collections::BTreeSet;

/// A run's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunProgress {
    pub status: RunStatus,
    /// The number of unfinished shards.
    pub open: u64,
}

/// Reads the committed items of all workers, in key order.
pub async fn read(
    client: &Client,
    run: &str,
    spec: &ScanSpec,
) -> Result<(RunProgress, impl Iterator<Item = Result<Item, StoreError>> + use<>), ClusterError> {
    // Read the run's status first: if the run has ended, the cursors below are final.
    let info = client.get_run(run, Consistency::Linearizable).await?.value;
    let progress = RunProgress { status: info.status, open: info.counts.active + info.counts.parked };
    let store = spec.store(run)?;
    let mut tokens = Vec::new();
    let mut after = None;
    loop {
        let list = client.list_shards(run, None, after.as_deref(), 0, Consistency::Linearizable).await?.value;
        tokens.extend(list.items.into_iter().filter_map(|shard| Some(shard.cursor?.token)));
        after = list.next;
        if after.is_none() {
            break;
        }
    }
    Ok((progress, store.items(committed_pages(&store, &tokens)?)))
}

/// The pages that are reachable from these cursor tokens, in key order.
pub fn committed_pages(store: &PageStore, tokens: &[Vec<u8>]) -> Result<Vec<PageName>, StoreError> {
    let mut seen = BTreeSet::<PageName>::new();
    let mut pages = BTreeSet::<(Key, PageName)>::new();
    for token in tokens {
        let mut next = std::str::from_utf8(token).ok().and_then(PageName::parse);
        while let Some(name) = next.take().filter(|name| seen.insert(name.clone())) {
            let header = store.header(&name)?;
            next = header.before;
            pages.insert((header.first, name));
        }
    }
    if mutants::is(Mutant::ScanReportReadsOrphans) {
        for name in store.all().unwrap_or_default() {
            pages.insert((store.header(&name)?.first, name));
        }
    }
    Ok(pages.into_iter().map(|(_, name)| name).collect())
}
