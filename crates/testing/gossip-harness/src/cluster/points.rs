//! Controls the nodes' fault points through a folder that they share.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_testkit::schedule::Point;
use tokio::time::{Instant, sleep};

/// How long a fault waits for an exchange to reach the armed point.
const TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The fault points of a cluster.
#[derive(Debug)]
pub struct Points {
    pub(super) folder: PathBuf,
    armed: Option<Point>,
    /// The point at which an exchange was held when the last fault began.
    hit: Option<Point>,
}

impl Points {
    pub(super) fn new(folder: PathBuf) -> Self {
        Points { folder, armed: None, hit: None }
    }

    /// Holds the next exchange that reaches this point.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn arm(&mut self, point: Point) -> Result<()> {
        self.armed = Some(point);
        let written = fs::create_dir_all(&self.folder).and_then(|()| fs::write(self.folder.join(point.name()), ""));
        written.with_context(|| format!("writing {}", self.folder.display()))
    }

    /// If a point is armed, waits for a limited time until an exchange is held there.
    pub async fn await_exchange(&mut self) {
        let Some(point) = self.armed.take() else { return };
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if self.folder.join("reached").exists() {
                self.hit = Some(point);
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Lets the exchange continue. Returns its point, if it was held before the fault.
    ///
    /// # Errors
    /// The folder cannot be removed.
    pub fn release(&mut self) -> Result<Option<Point>> {
        self.armed = None;
        if self.folder.exists() {
            // A node may rename the file during the first attempt.
            let remove = || fs::remove_dir_all(&self.folder);
            remove().or_else(|_| remove()).with_context(|| format!("removing {}", self.folder.display()))?;
        }
        Ok(self.hit.take())
    }
}
