//! The version that every program reports.

use std::sync::OnceLock;

#[doc(hidden)]
pub use gossip_git_hash::checked_out;

/// The highest cluster level that this release supports. `gossip-worker` asserts that it equals `Level::NEWEST`.
pub const LEVEL: u32 = 5;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit of this binary: `GOSSIP_COMMIT` at build time, or else the checked-out commit.
///
/// Call it first in `main`, and never in a library, or every commit would rebuild that library.
#[macro_export]
macro_rules! record_commit {
    () => {
        $crate::version::record(option_env!("GOSSIP_COMMIT"), $crate::version::checked_out!())
    };
}

#[doc(hidden)]
pub fn record(given: Option<&'static str>, checked_out: &'static str) {
    COMMIT.get_or_init(|| given.filter(|commit| !commit.is_empty()).unwrap_or(checked_out));
}

/// Whether this process is one of our programs, and not a test or the simulation.
pub(crate) fn is_recorded() -> bool {
    COMMIT.get().is_some()
}

/// The commit of this binary, if it is known.
pub fn commit() -> Option<&'static str> {
    COMMIT.get().copied().filter(|commit| !commit.is_empty())
}

/// The version, commit and maximum cluster level: `0.2.0 (0f1e2d3c4b5a), max level 2`. A debug build says so.
pub fn text() -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    TEXT.get_or_init(|| {
        let commit = commit().map(|commit| format!(" ({commit})")).unwrap_or_default();
        // The simulation records no commit, and its packets must not depend on the profile.
        let profile = if cfg!(debug_assertions) && is_recorded() { ", debug build" } else { "" };
        format!("{}{commit}{profile}, max level {LEVEL}", env!("CARGO_PKG_VERSION"))
    })
}
