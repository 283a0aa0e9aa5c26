//! Estimates the time that a part's remaining steps need.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use gossip_check::report::stdout;

use crate::process;

pub(super) struct Progress {
    started: Instant,
    /// The number of steps, including those that ended before an interruption.
    total: usize,
    /// The planned length of each unfinished step, by name. The longest start first, so a count would mislead.
    remaining: HashMap<String, u64>,
    /// The planned length of the steps that have ended since `started`.
    finished_length: u64,
}

impl Progress {
    pub(super) fn new(total: usize, remaining: HashMap<String, u64>) -> Progress {
        Progress { started: Instant::now(), total, remaining, finished_length: 0 }
    }

    /// Records the end of a step, and prints the time left.
    pub(super) fn advance(&mut self, step: &str) {
        self.finished_length += self.remaining.remove(step).unwrap_or(0);
        if !process::is_interrupted() {
            let number = self.total - self.remaining.len();
            let time = humantime::format_duration(self.time_left(self.started.elapsed()));
            stdout::line(format_args!("step {number} of {}; this part needs about {time} more", self.total));
        }
    }

    /// Rounded up to whole minutes.
    fn time_left(&self, elapsed: Duration) -> Duration {
        let remaining_length: u64 = self.remaining.values().sum();
        let seconds = elapsed.as_secs_f64() * remaining_length as f64 / self.finished_length.max(1) as f64;
        Duration::from_secs((seconds / 60.0).ceil() as u64 * 60)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_first_step_does_not_inflate_the_estimate() {
        let steps = [("long", 300), ("second", 30), ("third", 30)].map(|(name, length)| (name.into(), length));
        let mut progress = Progress::new(3, steps.into());
        progress.advance("long");
        assert_eq!(progress.time_left(Duration::from_secs(600)), Duration::from_secs(120));
    }
}
