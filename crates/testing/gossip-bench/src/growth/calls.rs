//! Times each RPC that a lone node serves to clients, each listing of `gossipctl`, and the status page.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use gossip_client::Consistency::Linearizable;
use gossip_client::{Amounts, Client, Cursor};
use gossip_proto::v1;
use gossip_proto::v1::pool_service_client::PoolServiceClient;
use tokio::process::Command;
use tokio::time::Instant;

use super::states::{LEASE, Node};
use crate::gossip::{RUN, shard};
use crate::http;
use crate::processes::program_under_test;
use crate::services::Service;

const NO_WAIT: Duration = Duration::ZERO;
const TENANT: &str = "default";

/// The samples of each call in microseconds, in the order of the first calls.
#[derive(Default)]
pub(super) struct Times {
    pub(super) samples: Vec<(&'static str, Vec<f64>)>,
}

impl Times {
    async fn time<T, E>(&mut self, name: &'static str, call: impl Future<Output = Result<T, E>>) -> Result<T>
    where
        Result<T, E>: Context<T, E>,
    {
        self.time_rows(name, call, |_| 1).await
    }

    /// Divides the time by the rows of the result.
    async fn time_rows<T, E>(
        &mut self,
        name: &'static str,
        call: impl Future<Output = Result<T, E>>,
        rows: impl Fn(&T) -> usize,
    ) -> Result<T>
    where
        Result<T, E>: Context<T, E>,
    {
        let started = Instant::now();
        let result = call.await.context(name)?;
        let sample = started.elapsed().as_secs_f64() * 1e6 / rows(&result).max(1) as f64;

        match self.samples.iter_mut().find(|(known, _)| *known == name) {
            Some((_, samples)) => samples.push(sample),
            None => self.samples.push((name, vec![sample])),
        }
        Ok(result)
    }
}

/// Leaves the node's state about as large as it was.
pub(super) async fn time_all(node: &Node, turn: u64, times: &mut Times) -> Result<()> {
    time_cluster(&node.client, times).await?;
    time_leases(&node.client, turn, times).await?;
    time_run(&node.client, times).await?;
    time_pool(node, times).await?;
    time_listings(node, times).await
}

async fn time_cluster(client: &Client, times: &mut Times) -> Result<()> {
    times.time("Status", client.status()).await?;
    times.time("Members", client.members()).await?;
    times.time("ListTenants, one row", client.list_tenants(None, 1, Linearizable)).await?;
    times.time("GetQuota", client.get_quota(Linearizable)).await?;
    times.time("ListQuotas, one row", client.list_quotas(None, 1, Linearizable)).await?;

    let quota = Amounts { runs: Some(1_000_000), ..Amounts::default() };
    times.time("SetQuotas", client.set_quotas(client.op_id(), Some(TENANT), quota, None)).await?;
    Ok(())
}

/// The calls for the run that has the shards and the waiters.
async fn time_leases(client: &Client, turn: u64, times: &mut Times) -> Result<()> {
    let op = || client.op_id();
    times.time("GetRun", client.get_run(RUN, Linearizable)).await?;
    times.time("ListRuns, one row", client.list_runs(None, 1, Linearizable)).await?;
    times.time("WatchRun, first message", async { client.watch_run(RUN).next().await.transpose() }).await?;
    times.time("GetShard", client.get_shard(RUN, "s0", Linearizable)).await?;
    times.time("ListShards, one row", client.list_shards(RUN, None, None, 1, Linearizable)).await?;

    let claimed = times.time("Claim", client.claim(op(), RUN, "w", LEASE, NO_WAIT)).await?.lease;
    times.time("Release", client.release(op(), RUN, &claimed)).await?;

    let lease = times.time("Acquire", client.acquire(op(), RUN, "s0", "w", LEASE, NO_WAIT)).await?.lease;
    times.time("Renew", client.renew(op(), RUN, &lease, LEASE)).await?;
    times.time("Checkpoint", client.checkpoint(op(), RUN, &lease, Cursor::at(format!("000000/{turn:06}")))).await?;
    times.time("Park", client.park(op(), RUN, &lease, "")).await?;
    times.time("Unpark", client.unpark(op(), RUN, "s0")).await?;

    let lock = times.time("Lock", client.lock("timed")).await?;
    Ok(lock.release().await?)
}

/// The calls that need a run of their own.
async fn time_run(client: &Client, times: &mut Times) -> Result<()> {
    let run = "timed";
    let op = || client.op_id();
    let claim = async || client.claim(op(), run, "w", LEASE, NO_WAIT).await.map(|grant| grant.lease);

    times.time("CreateRun", client.create_run(op(), run, Vec::new())).await?;
    times.time("RegisterShards", client.register_shards(op(), run, vec![shard(0, 0)], false)).await?;
    times.time("StartRun", client.start_run(op(), run)).await?;
    times.time("SetRunLimit", client.set_run_limit(op(), run, Some(10))).await?;
    times.time("SetRunRetention", client.set_run_retention(op(), run, Some(LEASE))).await?;

    let lease = claim().await?;
    times.time("SplitResidual", client.split_residual(op(), run, &lease, "000000/5".into())).await?;
    times.time("SplitReplace", client.split_replace(op(), run, &lease, vec!["000000/2".into()])).await?;
    let parked = claim().await?;
    client.park(op(), run, &parked, "").await?;
    times.time("SkipShard", client.skip(op(), run, &parked.shard)).await?;
    for _ in 0..2 {
        times.time("Complete", client.complete(op(), run, &claim().await?, None)).await?;
    }
    times.time("CompleteRun", client.complete_run(op(), run)).await?;
    times.time("DeleteRun", client.delete_run(op(), run)).await?;

    client.create_run(op(), run, Vec::new()).await?;
    times.time("FailRun", client.fail_run(op(), run, "")).await?;
    Ok(client.delete_run(op(), run).await?)
}

/// The client library makes some of these calls only by itself, so a generated stub makes them.
async fn time_pool(node: &Node, times: &mut Times) -> Result<()> {
    let run = "timed";
    let client = &node.client;
    let op = || client.op_id();
    let mut stub = PoolServiceClient::connect(format!("http://{}", node.service.endpoints()[0])).await?;

    times.time("CreatePool", client.create_pool(op(), run, Vec::new(), vec!["a".into()])).await?;
    times.time("AddItems", client.add_items(op(), run, vec!["b".into()])).await?;
    times.time("RemoveItems", client.remove_items(op(), run, vec!["b".into()])).await?;
    times.time("GetPool", client.get_pool(run, Linearizable)).await?;

    let join = v1::JoinPoolRequest {
        tenant: TENANT.into(),
        run: run.into(),
        op_id: op().to_string(),
        worker: "w".into(),
        lease_ms: 60_000,
        ..v1::JoinPoolRequest::default()
    };
    times.time("JoinPool", stub.join_pool(join)).await?;

    let held = client.claim(op(), run, "w", LEASE, NO_WAIT).await?.lease;
    let report = v1::ReportItemRequest {
        tenant: TENANT.into(),
        run: run.into(),
        op_id: op().to_string(),
        lease: Some(v1::Lease { shard: held.shard, worker: held.worker, fence: held.fence }),
        reason: "failed".into(),
    };
    times.time("ReportItem", stub.report_item(report)).await?;

    let leave =
        v1::LeavePoolRequest { tenant: TENANT.into(), run: run.into(), op_id: op().to_string(), worker: "w".into() };
    times.time("LeavePool", stub.leave_pool(leave)).await?;
    times.time("CancelRun", client.cancel_run(op(), run, "")).await?;
    Ok(client.delete_run(op(), run).await?)
}

async fn time_listings(node: &Node, times: &mut Times) -> Result<()> {
    let listings: [(&str, &[&str]); 6] = [
        ("gossipctl status, each line", &["status"]),
        ("gossipctl tenants, each line", &["tenants"]),
        ("gossipctl quota, each line", &["quota"]),
        ("gossipctl run list, each line", &["run", "list"]),
        ("gossipctl shard list, each line", &["shard", "list", RUN]),
        ("gossipctl locks, each line", &["locks"]),
    ];
    for (name, arguments) in listings {
        times.time_rows(name, gossipctl(node, arguments), |output| output.lines().count()).await?;
    }

    times.time("status page", http::get(&node.status_page, "/")).await?;
    times.time("status page of a run", http::get(&node.status_page, &format!("/run/{TENANT}/{RUN}"))).await?;
    times.time("metrics", http::get(&node.status_page, "/metrics")).await.map(drop)
}

async fn gossipctl(node: &Node, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(program_under_test("gossipctl")?);
    let output = command.args(["--endpoints", &node.service.endpoints()[0]]).args(arguments).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
