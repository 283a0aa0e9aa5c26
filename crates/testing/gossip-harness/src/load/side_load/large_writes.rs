//! Sends requests that occupy narrow links for seconds (invariant A5).
//!
//! Each registers shards in a run that does not exist. It is replicated like any other write and then rejected, so the
//! state does not grow. It is sent only once, because the checker extends its bounds by the recorded bytes.

use std::time::Duration;

use anyhow::Result;
use gossip_check::faults::LARGE_WRITE;
use gossip_check::history::Value;
use gossip_client::{Client, Options, Reason, ShardSpec};
use gossip_testkit::record::finding::{Finding, LoadCheck};
use gossip_testkit::record::recorder::{Call, FirstProcess};
use tokio::time::sleep;

use super::{Context, RETRY_DELAY, Violations};

/// The limit for the metadata of one shard.
pub(super) const SHARD_BYTES: u64 = 16 << 10;
/// Leaves room for the shards' names and keys within the limit for a request.
const MAX_BYTES: u64 = 7 << 20;
/// The time before each write, in which the workload has the links to itself.
const PAUSE: Duration = Duration::from_millis(2_500);
const TIMEOUT: Duration = Duration::from_secs(20);

/// The sizes of the writes, which are used in turn. They take one to four seconds at this many bytes per second.
pub fn sizes(link_rate: u64) -> [u64; 3] {
    [2, 4, 1].map(|seconds| (seconds * link_rate).min(MAX_BYTES).next_multiple_of(SHARD_BYTES))
}

pub(super) async fn run(context: Context, link_rate: u64, violations: Violations) -> Result<()> {
    let endpoints = context.nodes.iter().map(|node| node.address.clone()).collect();
    let options = Options { deadline: TIMEOUT, attempt: TIMEOUT, retries: 0, ..Options::tenant("large") };
    let client = Client::lazy_tls(endpoints, options, context.tls.clone())?;
    for (process, bytes) in (FirstProcess::LargeWrites as i64..).zip(sizes(link_rate).into_iter().cycle()) {
        sleep(PAUSE).await;
        let leader = client.pinned(leader_address(&context).await);
        let shards = (0..bytes / SHARD_BYTES).map(shard).collect();
        let call = context.recorder.invoke(process, LARGE_WRITE, Value::map([("bytes", i64::try_from(bytes)?)]));
        violations.extend(write(&leader, shards, call).await);
    }
    Ok(())
}

/// Sends one write, and records its outcome.
pub(super) async fn write(leader: &Client, shards: Vec<ShardSpec>, call: Call) -> Option<Finding> {
    match leader.register_shards(leader.op_id(), "absent", shards, false).await {
        Err(error) if error.kind() == Reason::RunNotFound => call.ok(|sent| sent),
        Err(error) => _ = call.failed(&error),
        Ok(_) => {
            let message = "shards were registered in a run that does not exist";
            return Some(Finding::of(LoadCheck::LargeWriteRejected, message.into()));
        }
    }
    None
}

/// A shard with the largest metadata.
pub(super) fn shard(number: u64) -> ShardSpec {
    let spec = ShardSpec::new(number.to_string(), number.to_be_bytes(), (number + 1).to_be_bytes());
    ShardSpec { metadata: vec![0xa5; SHARD_BYTES as usize], ..spec }
}

/// Waits until a leader is known.
async fn leader_address(context: &Context) -> &str {
    loop {
        let leader = context.client.status().await.map(|status| status.leader).unwrap_or_default();
        if let Some(node) = context.nodes.iter().find(|node| node.name == leader) {
            return &node.address;
        }
        sleep(RETRY_DELAY).await;
    }
}
