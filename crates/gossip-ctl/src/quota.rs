//! `gossipctl quota`: shows and changes quotas.

use std::time::Duration;

use gossip_client::{Amounts, Client, Consistency, Error, OpId, Quotas, Reason, TenantQuota};
use gossip_common::format;
use serde_json::{Value, json};

use crate::args::SetQuota;
use crate::invoked::GOSSIPCTL;
use crate::pages;
use crate::show::{self, Report};

/// The use of a quota from which a warning is given.
const WARNING_PERCENT: u128 = 80;
/// How long a command that has already succeeded waits for its warnings.
const WARNING_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn show(client: &Client, consistency: Consistency) -> Result<Report, Error> {
    let mut quotas = match client.list_quotas(None, pages::SIZE, consistency).await {
        Err(error) if error.kind() == Reason::Forbidden => client.get_quota(consistency).await?.value,
        first => first?.value,
    };
    while let Some(after) = quotas.next.take() {
        let page = client.list_quotas(Some(&after), pages::SIZE, consistency).await?.value;
        quotas.tenants.extend(page.tenants);
        quotas.next = page.next;
    }
    Ok(Report { json: to_json(&quotas), text: to_text(&quotas) })
}

pub(crate) async fn set(client: &Client, op: OpId, change: SetQuota) -> Result<Report, Error> {
    let SetQuota { name, cluster, bytes, shards, runs, .. } = change;
    let (tenant_bytes, cluster_bytes) = if cluster { (None, bytes) } else { (bytes, None) };
    client.set_quotas(op, name.as_deref(), Amounts { bytes: tenant_bytes, shards, runs }, cluster_bytes).await?;

    let scope = match &name {
        Some(name) => format!("tenant {name}"),
        None if cluster => "the cluster".into(),
        None => "every tenant without its own quota".into(),
    };
    let mut json = json!({ "tenant": name, "cluster": cluster });
    let mut parts = Vec::new();
    for (name, quota, format) in amounts(&Amounts { bytes, shards, runs }) {
        let Some(quota) = quota else { continue };
        json[name] = if quota == 0 { "default".into() } else { quota.into() };
        parts.push(format!("{name} {}", if quota == 0 { "default".into() } else { format(quota) }));
    }
    Ok(show::done(format!("{scope}: {}", parts.join(", ")), json))
}

/// A warning for each nearly full quota of the client's tenant and of the cluster. Empty if they cannot be read.
pub async fn warnings(client: &Client) -> Vec<String> {
    let read = tokio::time::timeout(WARNING_TIMEOUT, client.get_quota(Consistency::Linearizable)).await;
    let Ok(Ok(read)) = read else { return Vec::new() };
    let quotas = read.value;
    let mut warnings = Vec::new();
    for TenantQuota { tenant, used, quota, .. } in &quotas.tenants {
        for (used, (_, quota, _)) in amounts(used).into_iter().zip(amounts(quota)) {
            warnings.extend(warning(&format!("tenant {tenant}"), tenant, used, quota));
        }
    }
    let used: Amount = ("bytes", Some(quotas.cluster_bytes), show::bytes);
    warnings.extend(warning("the cluster", "--cluster", used, quotas.cluster_quota));
    warnings
}

/// `scope` is the argument of `quota set` that selects `owner`.
fn warning(owner: &str, scope: &str, (name, used, format): Amount, quota: Option<u64>) -> Option<String> {
    let percent = (u128::from(used?) * 100).checked_div(quota?.into()).filter(|percent| *percent >= WARNING_PERCENT)?;
    Some(format!(
        "{owner} uses {percent} % of its quota of {name} ({} of {}). \
         At the quota, new runs are refused, and new locks may be. \
         Delete ended runs with `{GOSSIPCTL} run delete`, create runs with --retain, or raise the quota with \
         `{GOSSIPCTL} quota set {scope} --{name} N`",
        format(used?),
        format(quota?)
    ))
}

/// An amount's name, value and text format.
type Amount = (&'static str, Option<u64>, fn(u64) -> String);

fn amounts(amounts: &Amounts) -> [Amount; 3] {
    [
        ("bytes", amounts.bytes, show::bytes),
        ("shards", amounts.shards, format::number),
        ("runs", amounts.runs, format::number),
    ]
}

fn to_text(quotas: &Quotas) -> String {
    let cells = |of: &Amounts| amounts(of).map(|(_, value, format)| value.map_or("unlimited".into(), format));
    let row = |tenant: &TenantQuota| {
        let usage = cells(&tenant.used).into_iter().zip(cells(&tenant.quota));
        [tenant.tenant.clone()].into_iter().chain(usage.map(|(used, quota)| format!("{used} of {quota}"))).collect()
    };
    let mut rows: Vec<Vec<String>> = quotas.tenants.iter().map(row).collect();
    rows.push(["(any other)".into()].into_iter().chain(cells(&quotas.tenant_default)).collect());
    format!(
        "cluster: {} of {}\n{}",
        show::bytes(quotas.cluster_bytes),
        quotas.cluster_quota.map_or("unlimited".into(), show::bytes),
        show::table(&["TENANT", "BYTES", "SHARDS", "RUNS"], &rows)
    )
}

fn to_json(quotas: &Quotas) -> Value {
    let object = |of: &Amounts| json!({ "bytes": of.bytes, "shards": of.shards, "runs": of.runs });
    let tenant =
        |of: &TenantQuota| json!({ "tenant": of.tenant, "used": object(&of.used), "quota": object(&of.quota) });
    json!({
        "cluster_bytes": quotas.cluster_bytes, "cluster_quota": quotas.cluster_quota,
        "tenant_default": object(&quotas.tenant_default), "tenants": quotas.tenants.iter().map(tenant).collect::<Vec<_>>(),
    })
}
