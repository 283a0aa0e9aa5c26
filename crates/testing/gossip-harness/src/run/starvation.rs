//! Measures whether other programs starve the machine of CPU, in which case a missed deadline is not the service's
//! fault.
//!
//! A thread regularly computes for a few milliseconds, and compares the CPU time that it got with the time that passed.
//! The part of a delay that the [nodes' own load](NodeLoad) caused does not count.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use gossip_check::judge::Starvation;
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::cluster::Watchdog;
use crate::run::node_load::NodeLoad;

/// The CPU time of one sample. Longer than a scheduler's time slice, so that the thread has to queue for a core.
const BURST: Duration = Duration::from_millis(10);
/// The pause between two samples.
const PAUSE: Duration = Duration::from_millis(490);
/// The samples over which the slowdown is averaged: about ten seconds.
const WINDOW: usize = 20;
/// A machine that is this many times slower than an idle one is starved.
const STARVED: u64 = 3;

/// The nodes' default election timeout. If threads wait this long for a core, a cluster cannot keep a leader.
const ELECTION_TIMEOUT_MS: f64 = 200.0;
/// The number of samples whose longest delay stands for the pause before the last one.
const RECENT: usize = 4;

/// The thread also wakes this often between samples, so that it notices every freeze of the machine.
const WAKE_INTERVAL: Duration = Duration::from_millis(25);
/// If the thread is this late, a leader with more work to do may miss the election timeout.
const LONG_DELAY: Duration = Duration::from_millis(50);

/// The file in which the Jepsen tier stores the delays.
pub const DELAYS_FILE: &str = "delays.json";
/// The file in which the Jepsen tier stores a [`NodeLoad`], to which the logs of its nodes are added.
pub const LOAD_FILE: &str = "node-load.json";
/// The file in which the Jepsen tier stores the periods.
pub const FILE: &str = "starvation.json";

/// A period in which the machine was starved.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Period {
    /// The start, in milliseconds since 1970.
    pub from_ms: u64,
    /// The end, in milliseconds since 1970.
    pub to_ms: u64,
    /// The worst slowdown factor, relative to an idle machine.
    pub slowdown: u64,
    /// When the measuring thread waited for a core, as start and end in milliseconds since 1970.
    #[serde(default)]
    pub stalls: Vec<[u64; 2]>,
}

/// Milliseconds since 1970.
pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// An interval on the clock of a history that began at `zero_ms`.
fn interval([from_ms, to_ms]: [u64; 2], zero_ms: u64) -> RangeInclusive<i64> {
    let nanos = |ms: u64| (ms as i64).saturating_sub(zero_ms as i64).saturating_mul(1_000_000);
    nanos(from_ms)..=nanos(to_ms)
}

/// The stalls of these periods, on the clock of a history that began at `zero_ms`.
pub fn in_history(periods: &[Period], load: &NodeLoad, zero_ms: u64) -> Starvation {
    Starvation {
        stalls: periods.iter().flat_map(|period| stalls(period, load)).map(|stall| interval(stall, zero_ms)).collect(),
    }
}

/// The delays that other programs caused for the most part, on the clock of a history that began at `zero_ms`.
pub fn delays_in_history(delays: &[[u64; 2]], load: &NodeLoad, zero_ms: u64) -> Vec<RangeInclusive<i64>> {
    delays.iter().filter(|delay| load.share(**delay) < 0.5).map(|delay| interval(*delay, zero_ms)).collect()
}

/// The part of a stall that other programs caused. A sample's time grows with the number of threads that compete with
/// it.
fn without_nodes([from, to]: [u64; 2], load: &NodeLoad) -> [u64; 2] {
    let took = Duration::from_millis(to.saturating_sub(from)) + BURST;
    let of_nodes = took.mul_f64(load.share([from, to]));
    [to.min(from + of_nodes.as_millis() as u64), to]
}

/// The measured stalls, each extended into the unmeasured pause before it.
/// The whole pause counts once a recent delay has reached the election timeout.
/// Shorter delays hardly slow nodes that mostly wait, so their share falls with the third power.
fn stalls(period: &Period, load: &NodeLoad) -> impl Iterator<Item = [u64; 2]> + use<> {
    let stalls: Vec<[u64; 2]> = period.stalls.iter().map(|stall| without_nodes(*stall, load)).collect();
    (0..stalls.len()).map(move |at| {
        let [from, to] = stalls[at];
        let recent = stalls[..=at].iter().rev().take(RECENT);
        let longest = recent.map(|[from, to]| to.saturating_sub(*from)).max().unwrap_or(0);
        let share = (longest as f64 / ELECTION_TIMEOUT_MS).min(1.0).powi(3);
        [from.saturating_sub(PAUSE.mul_f64(share).as_millis() as u64), to]
    })
}

/// A line for the report, if the machine was starved.
pub fn summary(periods: &[Period]) -> Option<String> {
    let worst = periods.iter().map(|period| period.slowdown).max()?;
    let seconds = periods.iter().map(|period| period.to_ms.saturating_sub(period.from_ms) / 1000).sum::<u64>();
    Some(format!("the machine was starved of CPU for {seconds} s, and up to {worst} times slower than an idle one"))
}

/// What a [`Monitor`] found.
#[derive(Debug, Default)]
pub struct Measured {
    /// The periods of starvation.
    pub periods: Vec<Period>,
    /// Each delay that can cause an election, also outside those periods: its start and end in milliseconds since 1970.
    pub delays: Vec<[u64; 2]>,
    /// The CPU time of the nodes.
    pub node_load: NodeLoad,
}

/// A running measurement.
#[derive(Debug)]
pub struct Monitor {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Measured>,
}

impl Monitor {
    /// Starts measuring. `nodes` has the processes of the nodes, if they are visible from here.
    pub fn start(nodes: Option<Arc<Watchdog>>) -> Self {
        let (stop, stopped) = mpsc::channel();
        Monitor { stop, thread: thread::spawn(move || measure(&stopped, nodes.as_deref())) }
    }

    /// Stops measuring.
    pub fn finish(self) -> Measured {
        drop(self.stop);
        self.thread.join().unwrap_or_default()
    }
}

fn measure(stopped: &mpsc::Receiver<()>, nodes: Option<&Watchdog>) -> Measured {
    let mut node_load = NodeLoad::of_this_machine();
    let mut slowdown = Slowdown::default();
    let mut delays = Vec::new();
    let mut sample_due = Instant::now() + PAUSE;
    loop {
        let due = sample_due.min(Instant::now() + WAKE_INTERVAL);
        if stopped.recv_timeout(due.saturating_duration_since(Instant::now())) != Err(RecvTimeoutError::Timeout) {
            return Measured { periods: slowdown.periods, delays, node_load };
        }
        let is_sample = due == sample_due;
        if is_sample {
            compute(BURST);
            // The elapsed time includes any delay in waking up.
            slowdown.add(due.elapsed(), unix_ms(SystemTime::now()));
            sample_due = Instant::now() + PAUSE;
        }
        let delay = due.elapsed();
        if delay >= LONG_DELAY {
            let now = SystemTime::now();
            delays.push([now - delay, now].map(unix_ms));
        }
        if let Some(groups) = nodes.filter(|_| is_sample).map(|nodes| nodes.processes().clone()) {
            node_load.read_groups(&groups, unix_ms(SystemTime::now()));
        }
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
    /// The stalls of the recent samples that are in no period yet.
    stalls: VecDeque<[u64; 2]>,
    periods: Vec<Period>,
}

impl Slowdown {
    /// Adds a sample that ended at `now_ms`.
    fn add(&mut self, took: Duration, now_ms: u64) {
        if self.recent.len() == WINDOW {
            self.recent.pop_front();
        }
        self.recent.push_back(took);
        if self.stalls.len() == WINDOW {
            self.stalls.pop_front();
        }
        self.stalls.push_back([now_ms.saturating_sub(took.saturating_sub(BURST).as_millis() as u64), now_ms]);
        let total: Duration = self.recent.iter().sum();
        let slowdown = (total / WINDOW as u32).div_duration_f64(BURST).floor() as u64;
        if slowdown < STARVED {
            return;
        }
        let from_ms = now_ms.saturating_sub((total + PAUSE * self.recent.len() as u32).as_millis() as u64);
        let stalls = self.stalls.drain(..).filter(|[from, to]| from < to);
        match self.periods.last_mut().filter(|last| from_ms <= last.to_ms) {
            Some(last) => {
                (last.to_ms, last.slowdown) = (now_ms, slowdown.max(last.slowdown));
                last.stalls.extend(stalls);
            }
            None => self.periods.push(Period { from_ms, to_ms: now_ms, slowdown, stalls: stalls.collect() }),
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
        let [contention, freeze] = &found[..] else { panic!("{found:?}") };
        assert_eq!((contention.slowdown, freeze.slowdown), (5, 10));
        let stalled = |period: &Period| period.stalls.iter().map(|[from, to]| to - from).sum::<u64>();
        assert_eq!((stalled(contention), stalled(freeze)), (20 * 40, 1_990));
        assert!((40_000..=50_000).contains(&contention.from_ms) && (60_000..=70_000).contains(&contention.to_ms));
    }

    fn percent_stalled(took: u64, load: &NodeLoad) -> u64 {
        let periods = periods([took; 100]);
        let stalled: u64 = periods.iter().flat_map(|period| stalls(period, load)).map(|[from, to]| to - from).sum();
        stalled / (PAUSE.as_millis() as u64 + took)
    }

    #[test]
    fn a_busy_machine_stalls_for_a_small_part_of_the_time_and_an_overloaded_one_for_nearly_all() {
        assert_eq!([10, 50, 400].map(|took| percent_stalled(took, &NodeLoad::default())), [0, 7, 98]);
    }

    #[test]
    fn the_nodes_own_load_is_neither_a_stall_nor_a_delay() {
        let [spinning, idle] = [19_600, 200].map(|ticks| NodeLoad::of_readings(&[(0, 0), (100_000, ticks)]));
        assert_eq!([&spinning, &idle].map(|load| percent_stalled(400, load)), [0, 98]);
        assert_eq!([&spinning, &idle].map(|load| delays_in_history(&[[5_000, 5_300]], load, 0).len()), [0, 1]);
    }

    #[test]
    fn periods_are_placed_on_the_clock_of_the_history() {
        let period = Period { from_ms: 4_000, to_ms: 7_000, slowdown: 3, stalls: vec![[6_490, 6_700]] };
        let stalls = vec![1_000_000_000..=1_700_000_000];
        assert_eq!(in_history(&[period], &NodeLoad::default(), 5_000), Starvation { stalls });
    }
}
