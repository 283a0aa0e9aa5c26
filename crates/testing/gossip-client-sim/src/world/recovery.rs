//! Checks what a node would recover if it restarted now, on a copy of its disk.
//!
//! A store may be wrong only until its next write, and few real restarts fall into that time.

use std::cell::Cell;
use std::sync::Arc;

use gossip_core::mutants::Planted;
use gossip_storage::{DataDir, Disk, Sizes, StoreError, look};
use gossip_testkit::disk::SimFs;
use gossip_testkit::durable::Durable;

use super::findings::{Checked, count, ensure};
use super::rules::Rule;

thread_local! {
    /// While this is set, the product's messages do not come from a running node.
    pub(super) static IS_CHECKING: Cell<bool> = const { Cell::new(false) };
}

/// No real folder can have this path, so code that bypasses the simulated disk fails.
pub(crate) const DATA: &str = "/dev/null/data";

pub(crate) fn data_dir(disk: SimFs) -> DataDir {
    DataDir { backend: Arc::new(disk), path: DATA.into(), sizes: Sizes::default() }
}

/// No write may be in progress.
pub(super) fn check(disk: &SimFs, synced: &Durable) -> Checked {
    count("recoveries checked", 1);
    IS_CHECKING.set(true);
    let recovered = recover(data_dir(disk.copy()));
    IS_CHECKING.set(false);

    let is_same = recovered.as_ref().is_ok_and(|recovered| recovered.as_ref() == Some(synced));
    ensure(is_same, Rule::WrongRecovery, || format!("it has synced {synced:?}, but would recover {recovered:?}"))
}

fn recover(dir: DataDir) -> Result<Option<Durable>, StoreError> {
    let Some(identity) = look(dir.clone())? else { return Ok(None) };
    let opened = Disk::open(dir, identity, Planted::NONE)?;
    Ok(Some(Durable::of(&opened.recovered)))
}
