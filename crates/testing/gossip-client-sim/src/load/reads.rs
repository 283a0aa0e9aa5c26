//! Each kind of read of the client, with each consistency.

use gossip_client::{Client, Consistency, Error, Read as Response};
use gossip_core::consensus::{Group, Recovered, StateMachine};
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::{Query, RunId, State, TenantId, TenantQuery, View};
use gossip_core::mutants::Planted;
use gossip_worker::backup::Backup;

use super::calls::Caller;
use crate::record::{Observed, RECORDED_TENANT, Read, ReadKind};
use crate::scenario::Extra;
use crate::world::hosts::Host;
use crate::world::log::{LOG, Log};
use crate::world::nodes;
use crate::world::random::{chance, pick};
use crate::world::time::now;

pub(super) async fn read(caller: &Caller, run: &str, shard: &str) {
    let kind = draw_kind(caller.shared.scenario.extra);

    // The client prefers the leader, but the other nodes are more likely to be behind.
    let node = chance(60).then(|| pick(&nodes::cluster()));
    let client = node.map_or(caller.client.clone(), |node| caller.client.pinned(&nodes::address(node)));

    let newest = LOG.with_borrow(Log::newest);
    let (client, consistency, required) = match pick(&[0, 0, 0, 1, 2]) {
        0 => (client, Consistency::Linearizable, newest),
        1 => (client.at_least(newest), Consistency::Stale, newest),
        _ => (client, Consistency::Stale, 0),
    };

    let from = now();
    let outcome = send(&client, kind, run, shard, consistency).await.map_err(|error| error.to_string());
    let host = Host::Worker(caller.worker);
    let read = Read { host, node, kind, run: run.into(), from, to: now(), required, outcome };
    caller.shared.record.borrow_mut().reads.push(read);
}

fn draw_kind(extra: Extra) -> ReadKind {
    use ReadKind::{Backup, Load, Locks, Quota, Run, Runs, Shard, Shards, Summaries, Tenants};

    // A node makes one backup at a time, and the contract load expects its own to succeed.
    if extra != Extra::Contract && chance(20) {
        return Backup;
    }
    // The small memory budget of these seeds has no room for a page.
    if extra != Extra::Floods && chance(50) {
        return pick(&[Runs, Shards, Summaries, Locks, Tenants]);
    }
    pick(&[Run, Load, Shard, Quota])
}

fn observed<T>(response: Response<T>) -> Observed {
    Observed { applied: response.applied, ..Observed::default() }
}

async fn send(client: &Client, kind: ReadKind, run: &str, shard: &str, how: Consistency) -> Result<Observed, Error> {
    Ok(match kind {
        ReadKind::Backup => {
            let mut download = client.backup(how).await?;
            let mut bytes = Vec::new();
            while let Some(piece) = download.next().await? {
                bytes.extend(piece);
            }
            read_backup(&bytes, run)
        }
        ReadKind::Run => {
            let response = client.get_run(run, how).await?;
            Observed { changed_at: Some(response.value.changed_at), ..observed(response) }
        }
        ReadKind::Load => {
            let response = client.run_load(run, how).await?;
            Observed { changed_at: Some(response.value.run.changed_at), ..observed(response) }
        }
        ReadKind::Runs => {
            let response = client.list_runs(None, 100, how).await?;
            let listed = response.value.items.iter().find(|info| info.run == run);
            Observed { changed_at: Some(listed.map_or(0, |info| info.changed_at)), ..observed(response) }
        }
        ReadKind::Shard => {
            let response = client.get_shard(run, shard, how).await?;
            Observed { shard: Some(response.value.clone()), ..observed(response) }
        }
        ReadKind::Shards => {
            let response = client.list_shards(run, None, None, 20, how).await?;
            Observed { shard: response.value.items.last().cloned(), ..observed(response) }
        }
        ReadKind::Summaries => observed(client.list_summaries(run, None, None, 20, how).await?),
        ReadKind::Locks => observed(client.for_tenant("locks").list_locks(None, 20, how).await?),
        ReadKind::Quota => observed(client.get_quota(how).await?),
        ReadKind::Tenants => observed(client.list_tenants(None, 20, how).await?),
    })
}

/// Decodes a backup, and reads this run from its state.
pub(crate) fn read_backup(bytes: &[u8], run: &str) -> Observed {
    let decode = || {
        let backup = Backup::read_from(bytes)?;
        let applied = backup.head.index;
        let disk = Recovered { snapshot: Some(backup.record()), ..Recovered::default() };
        let group = Group::read_through(disk, State::new(Quotas::default(), Planted::NONE));
        let group = group.map_err(|error| error.to_string())?;

        let tenant = TenantId::parse("tenant", RECORDED_TENANT).expect("a valid name");
        let run = RunId::parse("run", run).expect("a valid name");
        let changed_at = match group.machine().read(&TenantQuery { tenant, query: Query::Run { run } }) {
            Ok(View::Run(summary)) => summary.changed_at,
            _ => 0,
        };
        Ok(Observed { applied, changed_at: Some(changed_at), ..Observed::default() })
    };
    decode().unwrap_or_else(|problem| Observed { corruption: Some(problem), ..Observed::default() })
}
