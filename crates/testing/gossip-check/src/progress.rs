//! Shows on standard error how far a long analysis has come. A short one prints nothing.

use std::io::{Write, stderr};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(3);
/// The clock is read once in this many steps.
const STEPS: usize = 1_024;

/// One phase of an analysis.
pub(crate) struct Progress {
    phase: &'static str,
    total: Option<usize>,
    last_line: Instant,
}

impl Progress {
    pub(crate) fn start(phase: &'static str, total: Option<usize>) -> Self {
        Progress { phase, total, last_line: Instant::now() }
    }

    pub(crate) fn update(&mut self, done: usize) {
        let has_few_steps = self.total.is_some_and(|total| total < STEPS);
        if !(has_few_steps || done.is_multiple_of(STEPS)) || self.last_line.elapsed() < INTERVAL {
            return;
        }
        self.last_line = Instant::now();
        let total = self.total.map(|total| format!(" of {total}")).unwrap_or_default();
        // A closed terminal must not prevent the verdict.
        let _ = writeln!(stderr(), "{}: {done}{total}", self.phase);
    }
}
