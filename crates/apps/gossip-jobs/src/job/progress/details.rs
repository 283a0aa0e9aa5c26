//! The details of `run progress` for a job: the command, the times, the running items and the causes of failures.

use std::cmp::Reverse;
use std::time::Duration;

use gossip_client::{ShardStatus, ShardSummary};
use gossip_common::format::{count, number};
use gossip_common::job::{CauseGroup, Causes, ShardItems, Timeline, Usage, item_numbers, unix_ms};
use gossip_ctl::show::{self, Report, printable};
use serde_json::{Value, json};

use super::rounded;

/// The row limits of the tables. JSON has all rows.
const MAX_RUNNING: usize = 20;
const MAX_CAUSES: usize = 10;

/// A longer name gets a line of its own in a table.
const MAX_NAME_CHARS: usize = 48;

#[derive(Debug, Default)]
pub(super) struct Details {
    timeline: Timeline,
    /// One record of each command that has finished items.
    pub(super) finishers: Vec<Usage>,
    running: Vec<RunningItem>,
    causes: Causes,
}

#[derive(Debug)]
struct RunningItem {
    name: String,
    items: u64,
    shard: String,
    worker: String,
    age_ms: Option<u64>,
    fence: Option<u64>,
}

impl Details {
    /// `clock` is the lease clock.
    pub(super) fn add(&mut self, summary: &ShardSummary, items: &ShardItems, clock: u64) {
        let shard = &summary.shard;
        self.timeline.add(items.state.usage.as_ref());
        if let Some(finisher) = items.finisher() {
            match self.finishers.iter_mut().find(|known| known.hash == finisher.hash) {
                Some(known) => known.exclusive |= finisher.exclusive,
                None => self.finishers.push(finisher.clone()),
            }
        }
        if shard.status == ShardStatus::Parked {
            items
                .failures()
                .iter()
                .for_each(|(positions, failure)| self.causes.add(positions, *failure, &shard.reason));
        }
        let lease =
            shard.lease.as_ref().filter(|lease| shard.status == ShardStatus::Active && clock < lease.deadline_ms);
        let Some((positions, running)) = lease.and_then(|lease| items.running(&lease.worker)) else { return };
        self.running.push(RunningItem {
            name: running.item.clone().unwrap_or_else(|| item_numbers(&positions)),
            items: positions.end - positions.start,
            shard: shard.shard.clone(),
            worker: running.worker.clone(),
            age_ms: running.since_ms.map(|since| unix_ms().saturating_sub(since)),
            fence: running.fence,
        });
    }

    pub(super) fn report(&self) -> Report {
        let mut running: Vec<_> = self.running.iter().collect();
        running.sort_by_key(|item| Reverse(item.age_ms));
        let groups = self.causes.groups();
        let usage = self.timeline.usage.as_ref();
        let duration = self.timeline.duration(!running.is_empty());

        let mut parts = Vec::new();
        if let Some(((usage, started), duration)) = usage.zip(self.timeline.started()).zip(duration) {
            parts.push(format!(
                "command   {}\nhash      {}\nstarted   {started}\nduration  {}",
                printable(&usage.command),
                usage.hash_text(),
                rounded(duration)
            ));
        }
        if !running.is_empty() {
            let rows = running.iter().take(MAX_RUNNING).map(|item| item.row()).collect();
            let table = table_with_long_names(&["RUNNING", "AGE", "WORKER", "FENCE"], rows);
            parts.push(format!("\n{table}{}", omitted(running.len(), MAX_RUNNING, "newer command")));
        }
        if !groups.is_empty() {
            parts.push(format!("\n{}", cause_table(&groups)));
        }

        let finisher =
            |usage: &Usage| json!({ "command": usage.command, "hash": usage.hash_text(), "label_note": usage.note });
        let json = json!({
            "finished_by": self.finishers.iter().map(finisher).collect::<Value>(),
            "command": usage.map(|usage| &usage.command), "started_ms": usage.map(|usage| usage.started_ms),
            "label_note": usage.and_then(|usage| usage.note.as_ref()),
            "duration_ms": duration.map(|duration| duration.as_millis() as u64),
            "running": running.iter().map(|item| item.json()).collect::<Value>(), "causes": cause_json(&groups),
        });
        Report { text: parts.join("\n"), json }
    }
}

impl RunningItem {
    fn row(&self) -> Vec<String> {
        let age = self.age_ms.map_or_else(|| "-".into(), |age| rounded(Duration::from_millis(age)));
        let fence = self.fence.map_or_else(|| "-".into(), |fence| fence.to_string());
        vec![printable(&self.name), age, printable(&self.worker), fence]
    }

    fn json(&self) -> Value {
        let RunningItem { name, items, shard, worker, age_ms, fence } = self;
        json!({ "item": name, "items": items, "shard": shard, "worker": worker, "age_ms": age_ms, "fence": fence })
    }
}

pub(in crate::job) fn cause_table(groups: &[CauseGroup]) -> String {
    let row = |group: &CauseGroup| vec![number(group.items), printable(&group.cause), printable(&group.message)];
    let rows: Vec<_> = groups.iter().take(MAX_CAUSES).map(row).collect();
    show::table(&["FAILED", "RESULT", "STDERR"], &rows) + &omitted(groups.len(), MAX_CAUSES, "rarer cause")
}

pub(in crate::job) fn cause_json(groups: &[CauseGroup]) -> Value {
    groups.iter().map(|group| json!({ "items": group.items, "cause": group.cause, "message": group.message })).collect()
}

fn omitted(rows: usize, shown: usize, noun: &str) -> String {
    if rows > shown { format!("\nand {}", count((rows - shown) as u64, noun)) } else { String::new() }
}

/// A table in which a long first cell does not widen its column. It is printed whole, above the rest of its row.
pub(in crate::job) fn table_with_long_names(head: &[&str], mut rows: Vec<Vec<String>>) -> String {
    let take_long =
        |row: &mut Vec<String>| (row[0].chars().count() > MAX_NAME_CHARS).then(|| std::mem::take(&mut row[0]));
    let long_names: Vec<_> = [None].into_iter().chain(rows.iter_mut().map(take_long)).collect();
    let table = show::table(head, &rows);
    let lines = long_names.iter().zip(table.lines()).flat_map(|(name, line)| name.as_deref().into_iter().chain([line]));
    lines.collect::<Vec<_>>().join("\n")
}
