//! Lists a run whose shards exceed the byte limit of a page, but not its row limit. No workload has such a run.

use gossip_client::{Client, Consistency, Error, ShardSpec};
use gossip_testkit::record::finding::LoadCheck;

use super::Violations;
use super::large_writes::{SHARD_BYTES, shard};

const RUN: &str = "paged";
const PAGE_BYTES: u64 = 1 << 20;
const PAGE_ROWS: u32 = 1_000;

pub(super) async fn check(client: &Client, violations: &Violations) -> Result<(), Error> {
    let (shards, listed) = list(client).await?;
    compare(&shards, &listed, violations);
    Ok(())
}

/// Registers the shards, lists them, and deletes the run. Returns the shards and the listed names.
pub(super) async fn list(client: &Client) -> Result<(Vec<ShardSpec>, Vec<String>), Error> {
    let client = client.for_tenant("pages");
    let shards: Vec<ShardSpec> = (0..PAGE_BYTES / SHARD_BYTES + 2).map(shard).collect();
    client.create_run(client.op_id(), RUN, Vec::new()).await?;
    for some in shards.chunks(8) {
        client.register_shards(client.op_id(), RUN, some.to_vec(), false).await?;
    }
    let mut listed = Vec::new();
    let mut after: Option<String> = None;
    // A correct page has at least one row.
    for _ in &shards {
        let page = client.list_shards(RUN, None, after.as_deref(), PAGE_ROWS, Consistency::Linearizable).await?.value;
        listed.extend(page.items.into_iter().map(|shard| shard.shard));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    client.cancel_run(client.op_id(), RUN, "listed").await?;
    client.delete_run(client.op_id(), RUN).await?;
    Ok((shards, listed))
}

pub(super) fn compare(shards: &[ShardSpec], listed: &[String], violations: &Violations) {
    let wrong = shards.iter().filter(|spec| listed.iter().filter(|name| **name == spec.shard).count() != 1).count();
    if wrong > 0 {
        let message = format!("the pages of a listing omit or repeat {wrong} of {} shards", shards.len());
        violations.add(LoadCheck::Pages, message);
    }
}
