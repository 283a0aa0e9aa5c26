//! Planted bugs of a distributed scan, which prove that the harness detects bugs of each kind.
//!
//! Without the cargo feature `mutants`, none can be planted and [`is`] is the constant `false`.

/// Each of these makes a scan lose, duplicate or fabricate results (invariant S9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "mutants", derive(clap::ValueEnum))]
pub enum Mutant {
    /// A page is committed first and stored later
    ScanCheckpointBeforeStore,
    /// The report reads every stored page, committed or not
    ScanReportReadsOrphans,
    /// A worker that resumes a shard skips one file
    ScanResumesOneKeyLate,
    /// Folders are listed in name order, which differs from path order
    ScanWalksByNames,
    /// Results whose checkpoint was rejected are committed with the next shard
    ScanKeepsRefusedPage,
    /// A page lists each file, but without its last finding
    ScanDropsLastFinding,
}

#[cfg(feature = "mutants")]
static PLANTED: std::sync::OnceLock<Mutant> = std::sync::OnceLock::new();

/// Plants a bug in this process.
#[cfg(feature = "mutants")]
pub fn plant(mutant: Mutant) {
    _ = PLANTED.set(mutant);
}

#[cfg(feature = "mutants")]
thread_local! {
    static PLANTED_IN_THREAD: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in this thread only, or removes it. The simulator runs different bugs in one process.
#[cfg(feature = "mutants")]
pub fn plant_in_thread(mutant: Option<Mutant>) {
    PLANTED_IN_THREAD.set(mutant);
}

#[cfg(feature = "mutants")]
pub(crate) fn is(mutant: Mutant) -> bool {
    PLANTED.get() == Some(&mutant) || PLANTED_IN_THREAD.get() == Some(mutant)
}

#[cfg(not(feature = "mutants"))]
pub(crate) const fn is(_: Mutant) -> bool {
    false
}
