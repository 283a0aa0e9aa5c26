//! Measures the share of the machine's processors that the nodes used. Their own load excuses no missed deadline.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use procfs::FromRead;
use procfs::process::Stat;
use serde::{Deserialize, Serialize};

/// The unit of the CPU times in `/proc`.
const TICK_MS: u64 = 10;
/// The resolution of the measurement.
const SLOT_MS: u64 = 500;

/// The CPU time of the nodes on one machine, over the course of a run.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct NodeLoad {
    processors: u64,
    /// The milliseconds of CPU time in each half second since 1970.
    used_ms: BTreeMap<u64, u64>,
    /// The time and the ticks of each process's last reading.
    #[serde(skip)]
    last: HashMap<i32, (u64, u64)>,
}

impl NodeLoad {
    /// No load yet, on the processors that this process may use.
    pub fn of_this_machine() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
        NodeLoad { processors, ..NodeLoad::default() }
    }

    /// Reads the processes of these process groups.
    pub(super) fn read_groups(&mut self, groups: &BTreeSet<u32>, now_ms: u64) {
        // A process may end at any time.
        let processes = procfs::process::all_processes().into_iter().flatten().flatten();
        for stat in processes.filter_map(|process| process.stat().ok()) {
            if groups.contains(&stat.pgrp.cast_unsigned()) {
                self.add(&stat, now_ms);
            }
        }
    }

    /// Adds the readings of one Jepsen node. Each line has the milliseconds since 1970, and then a `/proc/PID/stat`.
    pub fn add_log(&mut self, log: &str) {
        // Each container has its own process ids.
        self.last.clear();
        // A full disk may have cut off the last line.
        let complete_lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        for (time, stat) in complete_lines.filter_map(|line| line.split_once(' ')) {
            if let Some((stat, now_ms)) = Stat::from_read(stat.as_bytes()).ok().zip(time.parse().ok()) {
                self.add(&stat, now_ms);
            }
        }
    }

    /// Spreads the process's CPU time evenly over the time since its last reading.
    fn add(&mut self, stat: &Stat, now_ms: u64) {
        let new_process = (now_ms.saturating_sub(SLOT_MS), 0);
        let (from_ms, ticks) = self.last.insert(stat.pid, (now_ms, used_ticks(stat))).unwrap_or(new_process);
        let used_ms = used_ticks(stat).saturating_sub(ticks) * TICK_MS;
        if used_ms == 0 || now_ms <= from_ms {
            return;
        }
        for slot in from_ms / SLOT_MS..=now_ms / SLOT_MS {
            let overlap = now_ms.min((slot + 1) * SLOT_MS) - from_ms.max(slot * SLOT_MS);
            *self.used_ms.entry(slot).or_default() += used_ms * overlap / (now_ms - from_ms);
        }
    }

    /// The share of the processors that the nodes used between two times, from 0 to 1.
    pub(super) fn share(&self, [from_ms, to_ms]: [u64; 2]) -> f64 {
        let first = from_ms / SLOT_MS;
        let last = first.max(to_ms / SLOT_MS);
        let used_ms: u64 = self.used_ms.range(first..=last).map(|(_, used_ms)| used_ms).sum();
        let available_ms = (last - first + 1) * SLOT_MS * self.processors.max(1);
        (used_ms as f64 / available_ms as f64).min(1.0)
    }
}

/// The CPU time of a process, and of its children that have ended.
fn used_ticks(stat: &Stat) -> u64 {
    let times = [stat.utime, stat.stime, stat.cutime.unsigned_abs(), stat.cstime.unsigned_abs()];
    times.into_iter().fold(0, u64::saturating_add)
}

#[cfg(test)]
impl NodeLoad {
    /// One process on two processors, with its total ticks at each time.
    pub(super) fn of_readings(readings: &[(u64, u64)]) -> Self {
        let other_fields = " 0".repeat(38);
        let line =
            |(time, ticks): &(u64, u64)| format!("{time} 7 (a) b) R 1 7 7 0 -1 0 0 0 0 0 {ticks}{other_fields}\n");
        let mut load = NodeLoad { processors: 2, ..NodeLoad::default() };
        load.add_log(&readings.iter().map(line).collect::<String>());
        load
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_follows_the_cpu_time_between_readings() {
        let load = NodeLoad::of_readings(&[(1_000, 0), (2_000, 0), (3_000, 100), (5_000, 500)]);
        let shares = [1_200, 2_200, 4_200, 9_000].map(|time| load.share([time, time + 100]));
        assert_eq!(shares, [0.0, 0.5, 1.0, 0.0]);
    }

    #[test]
    fn only_the_named_groups_are_read() {
        let has_own_process = |group: u32| {
            let mut load = NodeLoad::of_this_machine();
            load.read_groups(&[group].into(), 1_000);
            load.last.contains_key(&std::process::id().cast_signed())
        };
        assert!(has_own_process(nix::unistd::getpgrp().as_raw().unsigned_abs()));
        assert!(!has_own_process(u32::MAX));
    }
}
