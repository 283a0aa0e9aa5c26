//! Pools: runs whose items never finish, and are spread over the workers.

pub(crate) mod items;
pub(crate) mod status;

use gossip_client::{Client, Consistency, Error, Read, ShardInfo};
use gossip_ctl::pages;

/// Lists the shards of a pool. The metadata of each is its item.
pub(crate) async fn shards(
    client: &Client,
    run: &str,
    consistency: Consistency,
) -> Result<Read<Vec<ShardInfo>>, Error> {
    pages::all(async |after: Option<String>| {
        client.list_shards(run, None, after.as_deref(), pages::SIZE, consistency).await
    })
    .await
}
