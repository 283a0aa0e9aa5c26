//! Named points inside exchanges, at which a test can hold the exchange while it injects a fault.
//!
//! A test arms a point by creating a file with its name in the folder of `--fault-points`. The first exchange that
//! reaches the point renames that file to `reached`, and waits until the test removes it. Other exchanges continue.
//! Without the flag, which needs `--unsafe-testing`, the points do nothing.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::system::os;

/// An exchange continues after this time even if the test has gone.
const LONGEST_HOLD: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

static FOLDER: OnceLock<PathBuf> = OnceLock::new();

/// A point that only a leader reaches.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Point {
    /// A write has taken effect, and its response is not sent yet.
    Unanswered,
    /// The same, for a write that another node has forwarded.
    Forwarded,
    /// A snapshot's data is on its way, but not the message that completes the transfer.
    Snapshot,
}

impl Point {
    fn name(self) -> &'static str {
        match self {
            Point::Unanswered => "unanswered",
            Point::Forwarded => "forwarded",
            Point::Snapshot => "snapshot",
        }
    }
}

/// Lets a test arm the points of this process through this folder.
pub fn enable(folder: &Path) {
    FOLDER.get_or_init(|| folder.to_owned());
}

pub(crate) fn are_enabled() -> bool {
    FOLDER.get().is_some()
}

/// Holds the caller if a test has armed this point.
pub(crate) async fn reach(point: Point) {
    if let Some(folder) = FOLDER.get() {
        hold_if_armed(folder, point).await;
    }
}

async fn hold_if_armed(folder: &Path, point: Point) {
    let reached = folder.join("reached");
    let files = os::folder(folder).backend;
    if files.rename(&folder.join(point.name()), &reached).is_err() {
        return;
    }
    tracing::info!(point = point.name(), "holding an exchange at a fault point");
    let deadline = Instant::now() + LONGEST_HOLD;
    while files.exists(&reached) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_the_first_exchange_at_the_armed_point_is_held() {
        let folder = tempfile::tempdir().unwrap();
        let is_held = |point| hold_if_armed(folder.path(), point).now_or_never().is_none();
        std::fs::write(folder.path().join("snapshot"), "").unwrap();
        assert_eq!([Point::Forwarded, Point::Snapshot, Point::Snapshot].map(is_held), [false, true, false]);
        assert!(folder.path().join("reached").exists());
    }
}
