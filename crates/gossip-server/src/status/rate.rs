//! Estimates how fast a run progresses, from samples of its completed work.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Samples are kept only when the count has changed. So the window covers about a minute of a fast run, and the last
/// few changes of a slow one.
const MAX_SAMPLES: usize = 16;
const MIN_SPACING: Duration = Duration::from_secs(4);

/// Shorter observations give no estimate.
const MIN_WINDOW: Duration = Duration::from_secs(1);

/// Recent samples of one run, oldest first.
#[derive(Debug, Default)]
pub(super) struct RateWindow(VecDeque<(Instant, u64)>);

impl RateWindow {
    /// Records that `done` units are complete, and returns the units per second.
    /// `is_leased` indicates whether any worker is making progress on the run.
    pub(super) fn observe(&mut self, now: Instant, done: u64, is_leased: bool) -> Option<f64> {
        // Idle time must not lower the next estimate. A lower count means that the run was deleted and created again.
        if self.0.back().is_some_and(|&(_, last)| done < last || (done == last && !is_leased)) {
            self.0.clear();
        }
        if self.0.back().is_none_or(|&(at, last)| done > last && now - at >= MIN_SPACING) {
            if self.0.len() == MAX_SAMPLES {
                self.0.pop_front();
            }
            self.0.push_back((now, done));
        }
        let &(start, first) = self.0.front()?;
        (done > first && now - start >= MIN_WINDOW).then(|| (done - first) as f64 / (now - start).as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The final estimate for samples of (seconds, completed units, whether a shard was leased).
    fn estimate(samples: impl IntoIterator<Item = (u64, u64, bool)>) -> Option<f64> {
        let start = Instant::now();
        let mut window = RateWindow::default();
        let mut rate = None;
        for (seconds, done, is_leased) in samples {
            rate = window.observe(start + Duration::from_secs(seconds), done, is_leased);
        }
        rate
    }

    #[test]
    fn the_rate_follows_recent_progress() {
        assert_eq!(estimate([(0, 500, true)]), None);
        assert_eq!(estimate([(0, 500, true), (2, 520, true)]), Some(10.0));
        let slow = (0..100).map(|second| (second, second, true));
        let fast = (0..100).map(|second| (100 + second, 100 + 50 * second, true));
        assert_eq!(estimate(slow.chain(fast)), Some(50.0));
    }

    #[test]
    fn a_run_that_completes_one_unit_in_ten_minutes_has_a_rate() {
        assert_eq!(estimate((0..=1_800).map(|second| (second, second / 600, true))), Some(1.0 / 600.0));
    }

    #[test]
    fn idle_time_and_a_recreated_run_restart_the_estimate() {
        assert_eq!(estimate([(0, 0, true), (10, 50, true), (20, 50, false)]), None);
        assert_eq!(estimate([(0, 0, false), (3_600, 0, false), (3_610, 50, true)]), Some(5.0));
        assert_eq!(estimate([(0, 0, true), (10, 900, true), (20, 10, true), (30, 30, true)]), Some(2.0));
    }
}
