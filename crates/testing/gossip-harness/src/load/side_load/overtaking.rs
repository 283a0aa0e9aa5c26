//! Makes responses arrive out of order on the shared client's pipeline. Each must still reach its own caller.
//!
//! A node rejects a malformed request at once, but a well-formed one must go through the log.

use std::time::Duration;

use gossip_client::Reason;
use tokio::time::{Instant, sleep};

use super::{Context, Violations, release_nothing};
use crate::record::events::Event;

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
        match (slow, fast) {
            (slow @ (Ok(()) | Err(Reason::InvalidArgument)), _) => {
                violations.add_other(format!("a release in a run that does not exist returned {slow:?}"));
            }
            (_, fast @ (Ok(()) | Err(Reason::RunNotFound))) => {
                violations.add_other(format!("a release without a run name returned {fast:?}"));
            }
            (Err(Reason::RunNotFound), Err(Reason::InvalidArgument)) if fast_at < slow_at => {
                context.events.add(Event::ResponseOvertaken);
            }
            _ => {}
        }
        sleep(INTERVAL).await;
    }
}
