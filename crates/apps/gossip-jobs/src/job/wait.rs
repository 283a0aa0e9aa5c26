//! `gossipctl wait` and `watch`: print a run's progress until its outcome is known.

use std::collections::VecDeque;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use gossip_client::{Client, Consistency, LOCKS, RunStatus};
use gossip_ctl::Global;
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::Report;
use tokio::time::{sleep, timeout};

use super::progress::{Progress, aborted};
use crate::args::Wait;

const POLL: Duration = Duration::from_millis(250);

/// The interval between progress lines when the output is a file or a pipe.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// How long to tolerate a cluster outage. Workers retry for the same time.
const MAX_OUTAGE: Duration = Duration::from_secs(10 * 60);

/// The rate is measured over this many changes.
const SAMPLES: usize = 100;

/// How long the last read at the deadline may take.
const LAST_READ: Duration = Duration::from_secs(2);

const TIMEOUT_HINT: &str = "--timeout only limits the retries of a request. To limit the wait, use --deadline";

pub(crate) async fn wait(
    client: &Client,
    Wait { run, deadline }: &Wait,
    json: bool,
    has_timeout: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if run == LOCKS {
        let message = format!("{LOCKS} holds the locks, and never ends. To wait for a lock, use `{GOSSIPCTL} lock`");
        return Err(Failure::rejected("WRONG_RUN_KIND", message));
    }

    let warning = (has_timeout && deadline.is_none()).then_some(TIMEOUT_HINT);
    // With --json, stderr is reserved for the error object.
    if let Some(warning) = warning.filter(|_| !json) {
        let _ = writeln!(io::stderr(), "gossipctl: {warning}");
    }

    let mut printer = Printer { out, json, warning, is_live: !json && io::stdout().is_terminal(), last: None };
    let Some(deadline) = *deadline else { return follow(client, run, &mut printer).await };
    if let Ok(outcome) = timeout(deadline, follow(client, run, &mut printer)).await {
        return outcome;
    }

    // The run may have ended since the last poll.
    let time = humantime::format_duration(deadline);
    let message = match timeout(LAST_READ, read_with_retries(client, run)).await {
        Ok(progress) => {
            let progress = progress?;
            let _ = printer.print(progress.report(None), true);
            if let Some(outcome) = progress.outcome() {
                return outcome;
            }
            format!("{run} has not ended within {time}; its workers continue")
        }
        Err(_) => format!("{run} was not seen to end within {time}, and the cluster does not respond"),
    };
    Err(Failure::StillRunning(message))
}

/// Succeeds only if the run ends with everything done or skipped.
pub(crate) async fn watch(client: &Client, global: &Global, run: &str, out: &mut dyn Write) -> Result<(), Failure> {
    let Some(ended) = gossip_ctl::watch(client, global, run, out).await? else { return Ok(()) };
    if ended.status != RunStatus::Done {
        return Err(aborted(&ended));
    }
    // A job's shards can be completed although their items have not run.
    match super::of(&ended)? {
        Some(_) => read_with_retries(client, run).await?.outcome().unwrap_or(Ok(())),
        None => Ok(()),
    }
}

async fn follow(client: &Client, run: &str, printer: &mut Printer<'_>) -> Result<(), Failure> {
    let mut rate = Rate::default();
    // A wrong address is reported immediately. Later outages are retried.
    let mut progress = Progress::read(client, run, Consistency::Linearizable).await?;
    loop {
        let outcome = progress.outcome();
        let rate = rate.update(Instant::now(), progress.done);
        let report = progress.report(rate.filter(|_| outcome.is_none()));
        // The exit code must not depend on whether anyone reads the progress.
        let _ = printer.print(report, outcome.is_some());
        if let Some(outcome) = outcome {
            if outcome.is_ok() && progress.load.run.status == RunStatus::Active {
                // Complete the run, in case the last worker died first. Ignore errors: a read-only caller is not
                // allowed to, and the work is done either way.
                let _ = client.complete_run(client.op_id(), run).await;
            }
            return outcome;
        }
        let started = Instant::now();
        progress = read_with_retries(client, run).await?;
        if progress.outcome().is_none() {
            // Listing a large job is slow, so poll less often to limit the load on the node.
            sleep((started.elapsed() * 5).clamp(POLL, LOG_INTERVAL)).await;
        }
    }
}

pub(crate) async fn read_with_retries(client: &Client, run: &str) -> Result<Progress, Failure> {
    with_retries(async || Progress::read(client, run, Consistency::Linearizable).await).await
}

/// Repeats a read during an outage of the cluster.
pub(crate) async fn with_retries<T>(read: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let started = Instant::now();
    loop {
        match read().await {
            Err(Failure::Call { error, .. }) if error.is_passing() && started.elapsed() < MAX_OUTAGE => {
                sleep(POLL).await
            }
            outcome => return outcome,
        }
    }
}

struct Printer<'a> {
    out: &'a mut dyn Write,
    json: bool,
    /// Added to each JSON object.
    warning: Option<&'static str>,
    /// On a terminal, each line replaces the previous one.
    is_live: bool,
    last: Option<(Instant, String)>,
}

impl Printer<'_> {
    fn print(&mut self, mut report: Report, is_final: bool) -> io::Result<()> {
        if let Some(warning) = self.warning {
            report.json["warning"] = warning.into();
        }
        let line = if self.json { report.json.to_string() } else { report.text };
        let is_due = self.last.as_ref().is_none_or(|(at, last)| *last != line && at.elapsed() >= LOG_INTERVAL);
        if self.is_live {
            write!(self.out, "\r\x1b[K{line}{}", if is_final { "\n" } else { "" })?;
        } else if is_due || is_final {
            writeln!(self.out, "{line}")?;
            self.last = Some((Instant::now(), line));
        }
        self.out.flush()
    }
}

#[derive(Default)]
struct Rate(VecDeque<(Instant, u64)>);

impl Rate {
    /// Returns the recent progress per second, once there is any.
    fn update(&mut self, now: Instant, done: u64) -> Option<f64> {
        if self.0.back().is_none_or(|(_, last)| *last != done) {
            self.0.push_back((now, done));
        }
        if self.0.len() > SAMPLES {
            self.0.pop_front();
        }
        let (since, first) = *self.0.front()?;
        let seconds = now.duration_since(since).as_secs_f64();
        (done > first && seconds >= 1.0).then(|| (done - first) as f64 / seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_ignores_earlier_work_and_falls_when_progress_stops() {
        let start = Instant::now();
        let mut rate = Rate::default();
        let mut at = |seconds, done| rate.update(start + Duration::from_secs(seconds), done);
        assert_eq!([at(0, 900), at(1, 900), at(2, 920), at(10, 920)], [None, None, Some(10.0), Some(2.0)]);
    }
}
