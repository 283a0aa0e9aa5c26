//! How much of a run is done: in items for a job, and otherwise in shards.

mod details;

use std::time::Duration;

use gossip_client::{Client, Consistency, RunInfo, RunLoad, RunStatus, ShardStatus, ShardSummary};
use gossip_common::format::{self, count};
use gossip_common::job::{Job, ShardItems, Usage};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report};
use serde_json::json;

use details::Details;
pub(super) use details::{cause_json, cause_table, table_with_long_names};

#[derive(Debug)]
pub(crate) struct Progress {
    pub(super) load: RunLoad,
    is_job: bool,
    total: u64,
    pub(super) done: u64,
    failed: u64,
    /// The items in shards that another kind of worker has completed. `failed` includes them.
    not_run: u64,
    skipped: u64,
    /// The number of unfinished items or shards: free, leased or cancelled.
    left: u64,
    details: Details,
}

impl Progress {
    pub(crate) async fn read(client: &Client, run: &str, consistency: Consistency) -> Result<Progress, Failure> {
        Progress::of(client, client.run_load(run, consistency).await?.value, consistency).await
    }

    pub(crate) async fn of(client: &Client, load: RunLoad, consistency: Consistency) -> Result<Progress, Failure> {
        if load.pool {
            let run = &load.run.run;
            let message = format!("{run} is a pool, whose items never finish; see `{GOSSIPCTL} run progress {run}`");
            return Err(Failure::rejected("WRONG_RUN_KIND", message));
        }
        let counts = load.run.counts;
        let mut progress = Progress {
            is_job: false,
            total: counts.active + counts.parked + counts.done + counts.cancelled,
            done: counts.done.saturating_sub(load.skipped),
            failed: counts.parked,
            not_run: 0,
            details: Details::default(),
            skipped: load.skipped,
            left: counts.active + counts.cancelled,
            load,
        };
        if let Some(job) = super::of(&progress.load.run)? {
            progress.count_items(client, &job, consistency).await?;
        }
        Ok(progress)
    }

    async fn count_items(&mut self, client: &Client, job: &Job, consistency: Consistency) -> Result<(), Failure> {
        self.is_job = true;
        self.total = job.items;
        self.done = 0;
        self.failed = 0;
        self.skipped = 0;
        let read = super::shards(client, &self.load.run.run, None, consistency).await?;
        for summary in read.value.iter().filter(|summary| summary.shard.status != ShardStatus::Split) {
            let items = items_of(job, summary);
            let unfinished = items.unfinished.count();
            match summary.shard.status {
                ShardStatus::Done if summary.skipped => self.skipped += unfinished,
                ShardStatus::Done => self.not_run += unfinished,
                ShardStatus::Parked => self.failed += unfinished,
                ShardStatus::Active | ShardStatus::Cancelled | ShardStatus::Split => {}
            }
            self.done += items.done();
            self.details.add(summary, &items, read.lease_clock_ms);
        }
        self.failed += self.not_run;
        self.left = self.total.saturating_sub(self.done + self.failed + self.skipped);
        Ok(())
    }

    /// The commands that have finished items of the job.
    pub(crate) fn finishers(&self) -> &[Usage] {
        &self.details.finishers
    }

    /// `rate` is in items or shards per second.
    pub(crate) fn report(&self, rate: Option<f64>) -> Report {
        let run = &self.load.run;
        let time_left = rate.and_then(|rate| Duration::try_from_secs_f64(self.left as f64 / rate).ok());

        let unit = if self.is_job { "" } else { " shards" };
        let mut parts = vec![format!("{} of {}{unit}", format::number(self.done), format::number(self.total))];
        parts.extend(rate.filter(|rate| *rate > 0.0).map(speed));
        parts.extend(time_left.filter(|_| self.left > 0).map(|time| format!("{} left", rounded(time))));
        for (number, label) in
            [(self.failed - self.not_run, "failed"), (self.not_run, "not run"), (self.skipped, "skipped")]
        {
            parts.extend((number > 0).then(|| format!("{} {label}", format::number(number))));
        }
        match (run.status, self.load.limit) {
            (RunStatus::Open, _) if self.is_job => {
                parts.push("not started; repeat `run create` if it was interrupted".into())
            }
            (RunStatus::Open, _) => parts.push("not started".into()),
            (RunStatus::Active, Some(0)) => parts.push("paused".into()),
            (RunStatus::Active, _) if self.left == 0 => {}
            (RunStatus::Active, _) => parts.extend(self.load.leased.map(|leased| count(leased, "worker"))),
            (RunStatus::Failed, _) => parts.push("the run failed".into()),
            (RunStatus::Done, _) if self.not_run > 0 => {}
            (status, _) => parts.push(status.to_string()),
        }

        let mut json = show::progress(run).json;
        show::add(
            &mut json,
            json!({ "skipped": self.load.skipped, "leased": self.load.leased, "limit": self.load.limit }),
        );
        show::add(&mut json, json!({ "per_second": rate, "seconds_left": time_left.map(|time| time.as_secs()) }));
        if self.is_job {
            let percent = u128::from(self.done + self.skipped) * 100 / u128::from(self.total.max(1));
            let items = json!({
                "total": self.total, "done": self.done, "failed": self.failed, "skipped": self.skipped, "left": self.left,
            });
            show::add(&mut json, json!({ "items": items, "not_run": self.not_run, "percent": percent as u64 }));
        }
        Report { json, text: format!("{}: {}", run.run, parts.join(", ")) }
    }

    /// The output of `run progress`.
    pub(crate) fn summary(&self) -> Report {
        let Report { text, mut json } = self.report(None);
        let RunInfo { run, status, counts, .. } = &self.load.run;
        if !self.is_job {
            return Report { text: show::progress(&self.load.run).text, json };
        }
        let mut lines = vec![text];
        if *status == RunStatus::Active && counts.active == 0 && counts.parked > 0 {
            lines.push(format!(
                "Only failed items are left. \
                 Continue with `{GOSSIPCTL} run retry {run}` or `{GOSSIPCTL} run skip {run}`"
            ));
        }
        lines.extend((self.not_run > 0).then(|| not_run(run, self.not_run)));
        let details = self.details.report();
        lines.extend(Some(details.text).filter(|text| !text.is_empty()));
        show::add(&mut json, details.json);
        Report { text: lines.join("\n"), json }
    }

    /// Returns `None` while the run can make progress. Succeeds only if everything is done or skipped.
    pub(crate) fn outcome(&self) -> Option<Result<(), Failure>> {
        let RunInfo { run, status, counts, .. } = &self.load.run;
        let incomplete = |message: String| Some(Err(Failure::Incomplete(message)));
        let unit = if self.is_job { "item" } else { "shard" };
        match status {
            RunStatus::Open => None,
            RunStatus::Active if counts.active > 0 => None,
            RunStatus::Failed | RunStatus::Cancelled => Some(Err(aborted(&self.load.run))),
            _ if self.not_run > 0 => incomplete(not_run(run, self.not_run)),
            _ if counts.parked > 0 => incomplete(format!(
                "{} failed. `{GOSSIPCTL} run failed {run}` shows why; continue with `run retry` or `run skip`",
                count(self.failed.max(counts.parked), unit)
            )),
            // For example, someone started the run before `run create` had stored the whole list.
            _ if self.left > 0 => incomplete(format!("{run} has no shard for {}", count(self.left, unit))),
            _ => Some(Ok(())),
        }
    }
}

pub(super) fn items_of(job: &Job, ShardSummary { shard, skipped, .. }: &ShardSummary) -> ShardItems {
    let cursor = shard.cursor.as_ref().map(|cursor| (&cursor.key[..], &cursor.token[..]));
    ShardItems::new(job, &shard.range.start, &shard.range.end, cursor, shard.status == ShardStatus::Done && !skipped)
}

/// Explains items whose shards are completed, although no job worker has run them.
pub(super) fn not_run(run: &str, items: u64) -> String {
    format!(
        "{} did not run: a worker other than `gossipctl work` completed the shard. \
         `{GOSSIPCTL} run failed {run}` lists the positions. \
         Stop that worker, and run the job again with `{GOSSIPCTL} run reset {run}`",
        count(items, "item")
    )
}

/// The outcome of a run that has failed or was cancelled.
pub(crate) fn aborted(RunInfo { run, status, reason, .. }: &RunInfo) -> Failure {
    let ending = if *status == RunStatus::Failed { "failed" } else { "was cancelled" };
    let colon = if reason.is_empty() { "" } else { ": " };
    Failure::Incomplete(format!("{run} {ending}{colon}{}", show::printable(reason)))
}

fn speed(rate: f64) -> String {
    format::rate(rate, [" a second", " a minute", " an hour"])
}

fn rounded(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{} s", seconds.max(1)),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", format::number(seconds / 3_600)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_times_use_a_fitting_unit() {
        let speeds = [1_410.4, 2.04, 0.5, 0.001].map(speed);
        assert_eq!(speeds, ["1,410 a second", "2.0 a second", "30 a minute", "3.6 an hour"]);
        assert_eq!([0, 46, 600, 36_000].map(Duration::from_secs).map(rounded), ["1 s", "46 s", "10 min", "10 h"]);
    }
}
