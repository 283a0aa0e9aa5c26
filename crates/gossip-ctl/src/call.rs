//! Sends the requests of the simple commands.

use gossip_client::{Client, ClusterView, Consistency, Cursor, Error, LeaseRef, NodeReport, OpId, Read, with_place};
use serde_json::json;

use super::args::{ClusterCommand, Held, LeaseCommand, NewLease, RunCall, ShardCommand};
use super::global::Global;
use super::outcome::{Failed, mutation, read, under, with_index};
use super::parse::{Limit, Retention};
use super::show::{self, Report};
use super::{members, pages, ranges};

/// Each endpoint with its node's response.
pub(super) type Responses<T> = Vec<(String, Result<T, Error>)>;

pub(super) async fn statuses(client: &Client) -> Responses<NodeReport> {
    each(client, |node| async move { node.node_report().await }).await
}

pub(super) async fn views(client: &Client) -> Responses<ClusterView> {
    each(client, |node| async move { node.view().await }).await
}

/// Sends a request to every endpoint concurrently, without redirects.
async fn each<T, F>(client: &Client, request: impl Fn(Client) -> F) -> Responses<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Error>> + Send + 'static,
{
    let mut pending = Vec::new();
    for endpoint in client.endpoints() {
        pending.push((endpoint.clone(), tokio::spawn(request(client.pinned(endpoint)))));
    }
    let mut responses = Vec::new();
    for (endpoint, response) in pending {
        if let Ok(response) = response.await {
            responses.push((endpoint, response));
        }
    }
    responses
}

/// A command that sends one request to the cluster, rather than one to each node.
pub(super) enum Call {
    Cluster(ClusterCommand),
    Run(RunCall),
    Shard(ShardCommand),
    Tenants,
    Lease(LeaseCommand),
}

pub(super) async fn call(client: &Client, global: &Global, op: OpId, call: Call) -> Result<Report, Failed> {
    let client = global.reader(client);
    with_index(execute(&client, global.consistency(), op, call)).await
}

async fn execute(client: &Client, consistency: Consistency, op: OpId, call: Call) -> Result<Report, Failed> {
    match call {
        Call::Cluster(command) => members::change(client, op, command).await,
        Call::Run(command) => run(client, op, command).await,
        Call::Shard(command) => shard(client, consistency, op, command).await,
        Call::Tenants => {
            let page =
                async |after: Option<String>| client.list_tenants(after.as_deref(), pages::SIZE, consistency).await;
            Ok(show::tenants(&pages::all(page).await.map_err(read)?))
        }
        Call::Lease(command) => lease(client, op, command).await.map(|report| under(op, report)).map_err(mutation),
    }
}

async fn run(client: &Client, op: OpId, command: RunCall) -> Result<Report, Failed> {
    let changed = match command {
        RunCall::Start { run } => client.start_run(op, &run).await,
        RunCall::Complete { run } => client.complete_run(op, &run).await,
        RunCall::Fail { run, reason } => client.fail_run(op, &run, &reason).await,
        RunCall::Cancel { run, reason } => client.cancel_run(op, &run, &reason).await,
        RunCall::Delete { run } => {
            client.delete_run(op, &run).await.map_err(mutation)?;
            return Ok(under(op, show::done(format!("{run} was deleted"), json!({ "run": run }))));
        }
        RunCall::Retain { run, retention: Retention(retention) } => {
            client.set_run_retention(op, &run, retention).await.map_err(mutation)?;
            let text = match retention {
                None => format!("{run} is kept until you delete it"),
                Some(time) => format!("{run} is deleted {} after it has ended", humantime::format_duration(time)),
            };
            let retention_ms = retention.map(|time| time.as_millis() as u64);
            return Ok(under(op, show::done(text, json!({ "run": run, "retention_ms": retention_ms }))));
        }
        RunCall::Limit { run, limit: Limit(limit) } => {
            client.set_run_limit(op, &run, limit).await.map_err(mutation)?;
            let text = match limit {
                None => format!("{run} has no limit"),
                Some(0) => format!("{run} is paused; running commands will finish"),
                Some(limit) => format!("{run} is limited to {limit} at a time"),
            };
            return Ok(under(op, show::done(text, json!({ "run": run, "limit": limit }))));
        }
    };
    Ok(under(op, show::run(&changed.map_err(mutation)?)))
}

async fn shard(client: &Client, consistency: Consistency, op: OpId, command: ShardCommand) -> Result<Report, Failed> {
    match command {
        ShardCommand::List { run, status } => {
            let status = status.map(Into::into);
            let page = async |after: Option<String>| {
                client.list_progress(&run, status, after.as_deref(), pages::SIZE, consistency).await
            };
            let shards = pages::all(page).await.map_err(read)?;
            Ok(show::shards(&shards, clock(client, &shards).await))
        }
        ShardCommand::Get { run, shard } => {
            let shard = client.get_progress(&run, &shard, consistency).await.map_err(read)?;
            Ok(show::shard(&shard, clock(client, &shard).await))
        }
        ShardCommand::Register { run, shards, start } => {
            let specs = shards.iter().map(|shard| shard.spec.clone()).collect();
            let run = client.register_shards(op, &run, specs, start).await;
            let run = run.map_err(|error| mutation(ranges::explain(error, &shards)))?;
            Ok(under(op, show::run(&run)))
        }
    }
}

/// The current lease clock. The clock in a read response advances only with writes, so it could make an expired lease
/// look live.
pub async fn clock<T>(client: &Client, read: &Read<T>) -> u64 {
    // The status call has no log position. Give it its own scope, so that it does not overwrite the read's position.
    let now = with_place(client.status()).await.0.map_or(0, |node| node.lease_clock_now_ms);
    now.max(read.lease_clock_ms)
}

fn lease_of(held: &Held) -> LeaseRef {
    LeaseRef { shard: held.shard.clone(), worker: held.worker.clone(), fence: held.fence }
}

async fn lease(client: &Client, op: OpId, command: LeaseCommand) -> Result<Report, Error> {
    match command {
        LeaseCommand::Acquire { run, shard, lease: NewLease { worker, lease, wait } } => {
            let grant = client.acquire(op, &run, &shard, &worker, lease, wait).await?;
            Ok(show::grant(&grant, client.storage_fence(&grant)))
        }
        LeaseCommand::Claim { run, lease: NewLease { worker, lease, wait } } => {
            let grant = client.claim(op, &run, &worker, lease, wait).await?;
            Ok(show::grant(&grant, client.storage_fence(&grant)))
        }
        LeaseCommand::Renew { held, lease } => {
            Ok(show::renewal(&client.renew(op, &held.run, &lease_of(&held), lease).await?))
        }
        LeaseCommand::Checkpoint { held, key, token } => {
            let cursor = Cursor { key: key.0, token: token.map(|token| token.0).unwrap_or_default() };
            Ok(show::cursor(&client.checkpoint(op, &held.run, &lease_of(&held), cursor).await?))
        }
        LeaseCommand::Release { held } => {
            client.release(op, &held.run, &lease_of(&held)).await?;
            Ok(shard_report(&held.shard, "is free"))
        }
        LeaseCommand::Complete { held, key } => {
            let cursor = key.map(|key| Cursor::at(key.0));
            client.complete(op, &held.run, &lease_of(&held), cursor).await?;
            Ok(shard_report(&held.shard, "is done"))
        }
        LeaseCommand::Park { held, reason } => {
            client.park(op, &held.run, &lease_of(&held), &reason).await?;
            Ok(shard_report(&held.shard, "is parked"))
        }
        LeaseCommand::Unpark { run, shard } => {
            let fence = client.unpark(op, &run, &shard).await?;
            let text = format!("{shard} is active again, fence {fence}");
            Ok(show::done(text, json!({ "shard": shard, "fence": fence })))
        }
        LeaseCommand::SplitReplace { held, cuts } => {
            let cuts = cuts.into_iter().map(|cut| cut.0).collect();
            Ok(show::children(&client.split_replace(op, &held.run, &lease_of(&held), cuts).await?))
        }
        LeaseCommand::SplitResidual { held, at } => {
            Ok(show::children(&[client.split_residual(op, &held.run, &lease_of(&held), at.0).await?]))
        }
    }
}

fn shard_report(shard: &str, what: &str) -> Report {
    show::done(format!("{shard} {what}"), json!({ "shard": shard }))
}
