//! Times the writes of clients whose first endpoint stops responding for good (invariant A3).
//!
//! Invariant A1 is met as long as any client makes progress, so it cannot detect that one of them is stuck.

use std::time::Duration;

use anyhow::Result;
use gossip_check::history::Value;
use gossip_client::{Client, Options, ShardSpec};
use tokio::time::sleep;

use super::{Context, RETRY_DELAY, ensure_run, release_nothing};
use crate::faults::proxy::{LinkState, Rule};
use crate::record::recorder::FirstProcess;
use crate::rng::Stream;

const TENANT: &str = "failover";
const RUN: &str = "written";
/// The shards are used in turn, so that each lease has expired before the next request for it.
const SHARDS: u8 = 8;
const LEASE: Duration = Duration::from_millis(300);
const INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(context: Context) -> Result<()> {
    let shards = || (0..SHARDS).map(|shard| ShardSpec::new(shard.to_string(), [shard], [shard + 1])).collect();
    while ensure_run(&context.client.for_tenant(TENANT), RUN, shards()).await.is_err() {
        sleep(RETRY_DELAY).await;
    }
    let links = context.open_links().await?;
    let mut rng = Stream::new(context.seed, TENANT);
    for (link, shard) in links.iter().cycle().zip((0..SHARDS).cycle()) {
        sleep(INTERVAL).await;
        let mut endpoints = vec![link.address().to_string()];
        endpoints.extend(context.nodes.iter().map(|node| node.address.clone()));
        let client = Client::lazy_tls(endpoints, Options::tenant(TENANT), context.tls.clone())?;
        // The client may be new, connected, or busy enough for its pipeline. These requests do not enter the log.
        for _ in 0..*rng.pick(&[0, 1, 3]) {
            let _ = release_nothing(&client, "").await;
        }
        link.set(Rule { forward: *rng.pick(&[LinkState::Drop, LinkState::Pass]), backward: LinkState::Drop });
        time_write(&context, &client, &shard.to_string()).await?;
        link.set(Rule::default());
    }
    Ok(())
}

async fn time_write(context: &Context, client: &Client, shard: &str) -> Result<()> {
    let call = context.recorder.invoke(
        FirstProcess::Failover as i64,
        "wait",
        Value::map([("for", Value::keyword("failover"))]),
    );
    let due = context.recorder.now() + i64::try_from(client.options().attempt.as_nanos())?;
    // A rejection would be delayed, because the client would wait for its unanswered attempt.
    let happened = client.acquire(client.op_id(), RUN, shard, "writer", LEASE, Duration::ZERO).await.is_ok();
    call.ok(|sent| sent.with("due", due).with("happened?", happened));
    Ok(())
}
