//! `run progress` and `run failed` for a pool: its workers, and its unowned and failing items.

use std::collections::HashSet;

use gossip_client::{Client, Consistency, PoolInfo, PoolMember, RunInfo, RunStatus, ShardInfo};
use gossip_common::format::{count, number};
use gossip_ctl::clock;
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report, printable};
use serde_json::{Value, json};

/// An item that is not being worked on.
struct Problem {
    shard: ShardInfo,
    /// `None` if the item has no live lease.
    owner: Option<String>,
}

impl Problem {
    fn item(&self) -> String {
        String::from_utf8_lossy(&self.shard.metadata).into_owned()
    }

    fn state(&self) -> &'static str {
        if self.owner.is_some() { "failing" } else { "unowned" }
    }

    fn row(&self) -> Vec<String> {
        [&self.item(), self.state(), self.owner.as_deref().unwrap_or("-"), &self.shard.reason].map(printable).into()
    }

    fn json(&self) -> Value {
        let ShardInfo { shard, reason, .. } = &self.shard;
        json!({ "item": self.item(), "state": self.state(), "worker": self.owner, "shard": shard, "reason": reason })
    }
}

async fn read_pool(
    client: &Client,
    run: &RunInfo,
    consistency: Consistency,
) -> Result<(PoolInfo, Vec<Problem>), Failure> {
    if run.status != RunStatus::Active {
        let pool = client.get_pool(&run.run, consistency).await?.value;
        return Ok((pool, Vec::new()));
    }

    let shards = super::shards(client, &run.run, consistency).await?;
    let clock = clock(client, &shards).await;
    // A worker joins before it claims, so the members are read after the leases.
    let pool = client.get_pool(&run.run, consistency).await?.value;
    let members: HashSet<&String> = pool.members.iter().map(|member| &member.worker).collect();

    let problems = shards.value.into_iter().filter_map(|mut shard| {
        let owner = shard.lease.as_ref().filter(|lease| clock < lease.deadline_ms).map(|lease| lease.worker.clone());
        if shard.reason.is_empty() && owner.as_ref().is_some_and(|owner| !members.contains(owner)) {
            shard.reason = "its holder is no longer a member".into();
        }
        (owner.is_none() || !shard.reason.is_empty()).then_some(Problem { shard, owner })
    });
    let mut problems: Vec<_> = problems.collect();
    problems.sort_by(|a, b| (a.state(), &a.shard.metadata).cmp(&(b.state(), &b.shard.metadata)));
    Ok((pool, problems))
}

pub(crate) async fn failed(client: &Client, run: &RunInfo, consistency: Consistency) -> Result<Report, Failure> {
    let (_, problems) = read_pool(client, run, consistency).await?;
    let rows: Vec<_> = problems.iter().map(Problem::row).collect();
    Ok(Report {
        json: json!({ "run": run.run, "failed": problems.iter().map(Problem::json).collect::<Vec<_>>() }),
        text: show::table(&["ITEM", "STATE", "WORKER", "REASON"], &rows),
    })
}

pub(crate) async fn progress(client: &Client, run: &RunInfo, consistency: Consistency) -> Result<Report, Failure> {
    let (pool, problems) = read_pool(client, run, consistency).await?;
    let failing = problems.iter().filter(|problem| problem.owner.is_some()).count() as u64;
    // The pool's own count does not see leases that have expired since the last write.
    let unowned = (problems.len() as u64 - failing).min(pool.items);

    let mut parts = vec![count(pool.items, "item"), count(pool.members.len() as u64, "worker")];
    for (total, label) in [(unowned, "unowned"), (failing, "failing")] {
        parts.extend((total > 0).then(|| format!("{} {label}", number(total))));
    }
    parts.extend((pool.status != RunStatus::Active).then(|| pool.status.to_string()));
    let mut text = format!("{}: {}", run.run, parts.join(", "));
    if !problems.is_empty() {
        text += &format!("; `{GOSSIPCTL} run failed {}` lists them", run.run);
    }
    if !pool.members.is_empty() {
        let row = |member: &PoolMember| {
            let limit = member.capacity.map_or("-".into(), |capacity| capacity.to_string());
            vec![printable(&member.worker), member.held.to_string(), limit]
        };
        let rows: Vec<_> = pool.members.iter().map(row).collect();
        text += &format!("\n{}", show::table(&["WORKER", "ITEMS", "LIMIT"], &rows));
    }
    let member = |of: &PoolMember| json!({ "worker": of.worker, "held": of.held, "capacity": of.capacity });
    let json = json!({
        "run": run.run, "status": pool.status.name(), "pool": true, "members": pool.members.iter().map(member).collect::<Vec<_>>(),
        "items": { "total": pool.items, "unowned": unowned, "failing": failing },
    });
    Ok(Report { json, text })
}
