//! Warns if this worker's command differs from the one that the job's other workers use.

use gossip_common::job::Usage;
use gossip_ctl::show::{self, printable};
use serde_json::json;
use tokio::sync::OnceCell;

use crate::job;
use crate::work::job::context::Context;

// A process works on one job, and all of its slots share each check.
/// The time of the job's last record before this worker started. `None` if the worker has warned already.
static START: OnceCell<Option<u64>> = OnceCell::const_new();
static END: OnceCell<()> = OnceCell::const_new();

/// Compares the command with the one that the job last used. No slot claims a shard meanwhile.
pub(super) async fn check_at_start(cx: &Context<'_>) {
    let check = || async {
        let Some(last) = latest(cx, |_| true).await else { return Some(0) };
        if last.hash == Usage::new(cx.worker.args.identity()).hash {
            return Some(last.updated_ms);
        }
        warn(cx, "last ran with a different command", &last);
        None
    };
    START.get_or_init(check).await;
}

/// Finds workers with another command that started together with this one, or later.
pub(super) async fn check_at_end(cx: &Context<'_>) {
    let Some(&Some(before)) = START.get() else { return };
    let check = || async {
        let own = Usage::new(cx.worker.args.identity()).hash;
        if let Some(other) = latest(cx, |usage| usage.hash != own && usage.updated_ms > before).await {
            warn(cx, "also has a worker with a different command", &other);
        }
    };
    END.get_or_init(check).await;
}

/// The latest selected record. A warning is not worth stopping the work for,
/// so there is none if the shards cannot be read.
async fn latest(cx: &Context<'_>, select: impl Fn(&Usage) -> bool) -> Option<Usage> {
    job::last_usage(&cx.worker.client, cx.worker.run(), select).await.ok()?
}

fn warn(cx: &Context<'_>, what: &str, other: &Usage) {
    let run = cx.worker.run();
    let text = format!(
        "warning: {run} {what}, and the items that it has done do not run again: {}",
        printable(&other.command)
    );
    cx.worker.log(&show::done(text, json!({ "run": run, "warning": "different command", "command": other.command })));
}
