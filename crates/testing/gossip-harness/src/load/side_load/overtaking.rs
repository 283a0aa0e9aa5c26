//! Makes responses arrive out of order on the shared client's pipeline. Each must still reach its own caller.
//!
//! A node rejects a malformed request at once, but a well-formed one must go through the log.

use std::time::Duration;

use gossip_client::Reason;
use gossip_testkit::record::events::Event;
use gossip_testkit::record::finding::{Finding, LoadCheck};
use tokio::time::{Instant, sleep};

use super::{Context, Violations, release_nothing};

/// The time between requests, short enough to keep the client's pipeline open.
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(context: Context, violations: Violations) -> anyhow::Result<()> {
    let client = context.client.for_tenant("overtaking");
    let release = |run: &'static str| {
        let call = release_nothing(&client, run);
        async move { (call.await.map_err(|error| error.kind()), Instant::now()) }
    };
    loop {
        let ((slow, slow_at), (fast, fast_at)) = tokio::join!(biased; release("absent"), release(""));
        violations.extend(check(slow, fast));
        if (slow, fast) == (Err(Reason::RunNotFound), Err(Reason::InvalidArgument)) && fast_at < slow_at {
            context.events.add(Event::ResponseOvertaken);
        }
        sleep(INTERVAL).await;
    }
}

/// Checks the responses to the well-formed request and to the malformed one.
pub(super) fn check(slow: Result<(), Reason>, fast: Result<(), Reason>) -> Option<Finding> {
    if matches!(slow, Ok(()) | Err(Reason::InvalidArgument)) {
        let message = format!("a release in a run that does not exist returned {slow:?}");
        return Some(Finding::of(LoadCheck::OvertakenResponse, message));
    }

    let message = format!("a release without a run name returned {fast:?}");
    matches!(fast, Ok(()) | Err(Reason::RunNotFound)).then(|| Finding::of(LoadCheck::OvertakingResponse, message))
}
