//! Keeps the load running until the history has the events that its verdict requires.

use std::time::Duration;

use gossip_check::judge::{RequiredEvent, has_events};
use gossip_testkit::record::recorder::Recorder;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits for these events, for at most `limit`. The verdict names those that are still missing.
pub(super) async fn wait_for(recorder: &Recorder, wanted: &[RequiredEvent], limit: Duration) {
    let deadline = Instant::now() + limit;
    let mut history = Vec::new();
    while !wanted.is_empty() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let is_complete = block_in_place(|| {
            recorder.update(&mut history);
            // Waiting does not repair an ill-formed history.
            has_events(&history, wanted).unwrap_or(true)
        });
        if is_complete {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use gossip_check::history::Value;
    use gossip_testkit::schedule::Nemesis;
    use gossip_testkit::workload::Kind;
    use tokio::time::timeout;

    use super::*;
    use crate::run::verdict::of_load;

    #[tokio::test(flavor = "multi_thread")]
    async fn only_a_grant_that_was_requested_after_the_last_fault_ends_the_wait() {
        const LONG: Duration = Duration::from_secs(600);
        let recorder = Recorder::start();
        let wanted = &of_load(Kind::ShardAcquisition, Nemesis::Upgrade)[..1];
        let request = || recorder.invoke(0, "acquire", Value::map([("shard", "s")]));
        let queued = request();
        recorder.nemesis("upgrade", Value::Nil, None);
        queued.ok(|sent| sent);
        assert!(timeout(2 * POLL_INTERVAL, wait_for(&recorder, wanted, LONG)).await.is_err());
        wait_for(&recorder, wanted, POLL_INTERVAL).await;
        request().ok(|sent| sent);
        timeout(LONG / 10, wait_for(&recorder, wanted, LONG)).await.unwrap();
    }
}
