//! Measures whether the machine is starved of CPU, in which case a missed deadline is not the service's fault.
//!
//! A thread regularly computes for a few milliseconds, and compares the CPU time that it got with the time that passed.

use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use gossip_check::judge::Starvation;
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// The CPU time of one sample. Longer than a scheduler's time slice, so that the thread has to queue for a core.
const BURST: Duration = Duration::from_millis(10);
/// The pause between two samples.
const PAUSE: Duration = Duration::from_millis(490);
/// The samples over which the slowdown is averaged: about ten seconds.
const WINDOW: usize = 20;
/// A machine that is this many times slower than an idle one is starved.
const STARVED: u64 = 3;

/// The file in which the Jepsen tier stores the periods.
pub const FILE: &str = "starvation.json";

/// A period in which the machine was starved.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Period {
    /// The start, in milliseconds since 1970.
    pub from_ms: u64,
    /// The end, in milliseconds since 1970.
    pub to_ms: u64,
    /// The worst slowdown factor, relative to an idle machine.
    pub slowdown: u64,
}

/// Milliseconds since 1970.
pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// The periods on the clock of a history that began at `zero_ms`.
pub fn in_history(periods: &[Period], zero_ms: u64) -> Starvation {
    let nanos = |ms: u64| (ms as i64).saturating_sub(zero_ms as i64).saturating_mul(1_000_000);
    Starvation(periods.iter().map(|period| nanos(period.from_ms)..=nanos(period.to_ms)).collect())
}

/// A line for the report, if the machine was starved.
pub fn summary(periods: &[Period]) -> Option<String> {
    let worst = periods.iter().map(|period| period.slowdown).max()?;
    let seconds = periods.iter().map(|period| period.to_ms.saturating_sub(period.from_ms) / 1000).sum::<u64>();
    Some(format!("the machine was starved of CPU for {seconds} s, and up to {worst} times slower than an idle one"))
}

/// A running measurement.
#[derive(Debug)]
pub struct Monitor {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Slowdown>,
}

impl Monitor {
    /// Starts measuring.
    pub fn start() -> Self {
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut slowdown = Slowdown::default();
            loop {
                let due = Instant::now() + PAUSE;
                if stopped.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
                    return slowdown;
                }
                compute(BURST);
                // The elapsed time includes any delay in waking up.
                slowdown.add(due.elapsed(), unix_ms(SystemTime::now()));
            }
        });
        Monitor { stop, thread }
    }

    /// Stops measuring, and returns the periods of starvation.
    pub fn finish(self) -> Vec<Period> {
        drop(self.stop);
        self.thread.join().unwrap_or_default().periods
    }
}

fn compute(cpu_time: Duration) {
    let used = || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from);
    let Ok(start) = used() else { return };
    while used().is_ok_and(|now| now - start < cpu_time) {
        std::hint::spin_loop();
    }
}

/// Finds the periods in which the mean slowdown was too high.
#[derive(Debug, Default)]
struct Slowdown {
    recent: VecDeque<Duration>,
    periods: Vec<Period>,
}

impl Slowdown {
    /// Adds a sample that ended at `now_ms`.
    fn add(&mut self, took: Duration, now_ms: u64) {
        if self.recent.len() == WINDOW {
            self.recent.pop_front();
        }
        self.recent.push_back(took);
        let total: Duration = self.recent.iter().sum();
        let slowdown = (total / WINDOW as u32).div_duration_f64(BURST).floor() as u64;
        if slowdown < STARVED {
            return;
        }
        let from_ms = now_ms.saturating_sub((total + PAUSE * self.recent.len() as u32).as_millis() as u64);
        match self.periods.last_mut().filter(|last| from_ms <= last.to_ms) {
            Some(last) => *last = Period { to_ms: now_ms, slowdown: slowdown.max(last.slowdown), ..*last },
            None => self.periods.push(Period { from_ms, to_ms: now_ms, slowdown }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn periods(millis: impl IntoIterator<Item = u64>) -> Vec<Period> {
        let mut slowdown = Slowdown::default();
        let mut now_ms = 0;
        for took in millis {
            now_ms += PAUSE.as_millis() as u64 + took;
            slowdown.add(Duration::from_millis(took), now_ms);
        }
        slowdown.periods
    }

    #[test]
    fn sustained_contention_or_a_freeze_is_starvation_and_one_slow_sample_is_not() {
        let idle = || std::iter::repeat_n(10, 100);
        assert_eq!(periods(idle()), []);
        assert_eq!(periods([100].into_iter().chain(idle())), []);
        let found = periods(idle().chain([50; 20]).chain(idle()).chain([2_000]).chain(idle()));
        let [contention, freeze] = found[..] else { panic!("{found:?}") };
        assert_eq!((contention.slowdown, freeze.slowdown), (5, 10));
        assert!((40_000..=50_000).contains(&contention.from_ms) && (60_000..=70_000).contains(&contention.to_ms));
    }

    #[test]
    fn periods_are_placed_on_the_clock_of_the_history() {
        let period = Period { from_ms: 4_000, to_ms: 7_000, slowdown: 3 };
        assert_eq!(in_history(&[period], 5_000), Starvation(vec![-1_000_000_000..=2_000_000_000]));
    }
}
