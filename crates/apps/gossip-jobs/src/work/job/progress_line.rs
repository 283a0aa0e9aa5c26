//! Shows the job's progress in the last line of a terminal.

use std::future::pending;
use std::time::Duration;

use gossip_client::Consistency;
use nix::unistd::Pid;
use tokio::time::{Instant, sleep};

use super::output::Output;
use crate::job::progress::Progress;
use crate::work::process_tree::table::Process;
use crate::work::worker::Worker;

const INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn show(worker: &Worker, output: &Output) -> ! {
    if worker.json || !output.can_show_progress() || std::env::var_os("TERM").is_some_and(|term| term == "dumb") {
        pending::<!>().await;
    }
    let mut first = None;
    let mut delay = INTERVAL;
    loop {
        sleep(delay).await;
        // A worker in the background would overwrite the prompt, or the line of `gossipctl wait`.
        if !Process::read(Pid::this()).is_some_and(|this| this.is_in_foreground()) {
            continue;
        }
        let now = Instant::now();
        let Ok(progress) = Progress::read(&worker.client, worker.run(), Consistency::Stale).await else { continue };
        // Listing a large job is slow, so poll less often to limit the load on the node.
        delay = INTERVAL.max(now.elapsed() * 10);
        let done = progress.report(None).json["items"]["done"].as_u64().unwrap_or_default();
        let (since, done_before) = *first.get_or_insert((now, done));
        let rate = (done > done_before).then(|| (done - done_before) as f64 / (now - since).as_secs_f64());
        output.show_progress(progress.report(rate).text).await;
    }
}
