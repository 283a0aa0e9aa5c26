//! The recorded reads. Each goes to one node, whatever its role.

use gossip_check::history::Value;
use gossip_client::{Client, Consistency, Error, Member, NodeStatus, Read, RunInfo, ShardInfo, with_place};

use super::caller::{Caller, Outcome};
use super::shard_names::run_of;
use super::values::{log, number, record, view};

/// A node's name and client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    /// For example `n1`.
    pub name: String,
    /// `host:port`.
    pub address: String,
}

impl Caller {
    /// Reads a shard from one node.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn read_shard(&mut self, shard: &str, node: &NodeAddress) -> Outcome<()> {
        let call = self.begin("read-shard", Value::map([("run", run_of(shard)), ("shard", shard)])).sent_to(&node.name);
        let node = self.client.pinned(&node.address);
        let (outcome, place) = with_place(node.get_shard(run_of(shard), shard, Consistency::Linearizable)).await;
        self.end_with(call, outcome, place.as_ref().map(log), |sent, read| {
            let Value::Map(map) = record(&read.value) else { return sent };
            map.iter()
                .fold(sent, |sent, (name, value)| sent.with(name.name().unwrap_or_default(), value.clone()))
                .with("applied", number(read.applied))
        })
        .map(drop)
    }

    /// Reads a run's status and shards from one node, and returns the shards. `last` marks a final read.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn read_run(&mut self, run: &str, node: &NodeAddress, last: bool) -> Outcome<Vec<ShardInfo>> {
        let value = Value::map([("run", run), ("node", node.name.as_str())]);
        let call = self.begin("read-run", if last { value.with("final?", true) } else { value }).sent_to(&node.name);
        let (outcome, place) = with_place(everything(&self.client.pinned(&node.address), run, last)).await;
        let whole = outcome.as_ref().ok().map(|(whole, ..)| number(whole.applied));
        let log = place.as_ref().map(log).map(|log| log.with("status-index", whole));
        self.end_with(call, outcome, log, |sent, (whole, applied, shards)| {
            sent.with("status", Value::keyword(whole.value.status.name()))
                .with("shards", shards.iter().map(record).collect::<Vec<Value>>())
                .with("applied", number(*applied))
        })
        .map(|(_, _, shards)| shards)
    }

    /// Reads one node's gossip view of the cluster.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn read_view(&mut self, node: &NodeAddress, last: bool) -> Outcome<Vec<Member>> {
        let value = Value::map([("node", node.name.as_str())]);
        let call = self.begin("read-view", if last { value.with("final?", true) } else { value }).sent_to(&node.name);
        let outcome = self.client.pinned(&node.address).members().await;
        self.end_with(call, outcome, None, |sent, members| sent.with("view", view(members)))
    }

    /// The status that a node reports about itself.
    pub async fn status(&self, node: &NodeAddress) -> Option<NodeStatus> {
        self.client.pinned(&node.address).status().await.ok().filter(|status| !status.loading)
    }

    /// Records that a node published a metadata entry, with the leader and term that it knows, and whether it is ready.
    pub fn published(&self, status: &NodeStatus, key: &str, version: i64) {
        let value = Value::map([("node", &status.node[..]), ("key", key)]).with("version", version);
        let leader = Some(&status.leader[..]).filter(|leader| !leader.is_empty()).map(Value::from);
        let call = self.begin("publish", value).sent_to(&status.node);
        call.ok(|sent| sent.with("leader", leader).with("term", number(status.term)).with("ready", status.ready));
    }
}

/// A run's status and all its shards. Under load, only a single page is a consistent snapshot. The status is read
/// first, because the history checker expects the shards of an ended run to be terminal.
async fn everything(client: &Client, run: &str, last: bool) -> Result<(Read<RunInfo>, u64, Vec<ShardInfo>), Error> {
    let whole = client.get_run(run, Consistency::Linearizable).await?;
    let mut shards = Vec::new();
    let mut after = None::<String>;
    loop {
        let read = client.list_shards(run, None, after.as_deref(), 1000, Consistency::Linearizable).await?;
        shards.extend(read.value.items);
        after = read.value.next;
        if after.is_none() {
            return Ok((whole, read.applied, shards));
        }
        if !last {
            return Err(Error {
                reason: "LIMIT_EXCEEDED".into(),
                definite: true,
                retry_after: None,
                metadata: std::collections::BTreeMap::new(),
                message: "the shards do not fit on one page, so the read is not a snapshot".into(),
            });
        }
    }
}
