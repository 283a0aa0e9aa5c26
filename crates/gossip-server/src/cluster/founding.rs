//! A cluster's initial state: empty, or restored from a backup.

use gossip_core::consensus::{Group, Members, SnapshotRecord};
use gossip_core::coordination::State;
use gossip_core::coordination::limits::Quotas;
use gossip_core::mutants::Planted;
use sha2::{Digest, Sha256};

use crate::backup::Backup;
use crate::config::founders;
use crate::store::Identity;

/// A cluster's initial configuration. It determines the initial state, so it must be the same on all founding members.
#[derive(Clone, Debug, PartialEq)]
pub struct Founding {
    /// A description of the flags, for error messages. It is also stored in the identity file.
    pub description: String,
    /// The cluster id: a hash of the description and the initial state.
    pub cluster: String,
    /// The first record of every founding member's log.
    pub record: SnapshotRecord,
}

impl Founding {
    /// The configuration of a new, empty cluster.
    pub fn of(members: &Members, quotas: &Quotas) -> Self {
        let record = Group::bootstrap_record(members, &State::new(quotas.clone(), Planted::NONE));
        Founding::on(record, members, &quota_flags(quotas).join(" "))
    }

    /// A cluster of `members` that is restored from `backup`. The first founding member passes the cluster's first log
    /// `index`. The others pass `None`, and get their state from that member.
    ///
    /// # Errors
    /// The backup is from a newer build.
    pub fn after(members: &Members, backup: Backup, index: Option<u64>) -> Result<Self, String> {
        let from = format!("restored from entry {} of cluster {}", backup.head.index, backup.head.cluster);
        let empty = State::new(Quotas::default(), Planted::NONE);
        let image = backup.record();
        let record = match index {
            Some(index) => Group::successor_record(members, &image, empty, index)?,
            None => Group::waiting_record(members, &image, empty)?,
        };
        Ok(Founding { record, ..Founding::on(image, members, &from) })
    }

    /// Recreates the initial state from the flags in a founder's identity. The cluster id confirms the result.
    pub fn initial_state(identity: &Identity) -> Option<SnapshotRecord> {
        let flag = |name: &str| identity.founding.split_whitespace().skip_while(|word| *word != name).nth(1);
        let (members, _) = founders(&identity.node, flag("--peers")?).ok()?;
        let quotas = Quotas {
            shards_per_tenant: flag("--shards-per-tenant")?.parse().ok()?,
            runs_per_tenant: flag("--runs-per-tenant")?.parse().ok()?,
        };
        let founding = Founding::of(&members, &quotas);
        (founding.cluster == identity.cluster).then_some(founding.record)
    }

    fn on(record: SnapshotRecord, members: &Members, rest: &str) -> Self {
        let peers: Vec<_> = members.nodes.iter().map(|member| format!("{}={}", member.name, member.address)).collect();
        let state = hex::encode(&Sha256::digest(&record.data)[..4]);
        let description = format!("--peers {} {rest} (first state {state})", peers.join(","));
        let mut hash = Sha256::new();
        hash.update(&description);
        hash.update(&record.data);
        let cluster = hex::encode(&hash.finalize()[..8]);
        Founding { description, cluster, record }
    }

    /// Whether another founding member's `description` has the same `--peers`.
    pub fn same_peers(&self, description: &str) -> bool {
        peers_in(&self.description).eq(peers_in(description))
    }

    /// Whether `description` has the same node names in `--peers`, ignoring addresses.
    pub fn same_names(&self, description: &str) -> bool {
        let names =
            |description| peers_in(description).filter_map(|peer: &str| peer.split_once('=')).map(|(name, _)| name);
        names(&self.description).eq(names(description))
    }
}

/// Whether `description` describes a restored cluster.
pub fn is_restored(description: &str) -> bool {
    description.contains(" from entry ")
}

fn quota_flags(quotas: &Quotas) -> [String; 2] {
    let Quotas { shards_per_tenant, runs_per_tenant } = quotas;
    [format!("--shards-per-tenant {shards_per_tenant}"), format!("--runs-per-tenant {runs_per_tenant}")]
}

/// The quota flags that have no effect,
/// because the cluster was created with different values, recorded in `description`.
pub fn ignored_quota_flags(quotas: &Quotas, description: &str) -> Vec<String> {
    let flags = quota_flags(quotas).into_iter().zip(quota_flags(&Quotas::default()));
    let differs = |flag: &str| !format!("{description} ").contains(&format!("{flag} "));
    flags.filter(|(flag, default)| flag != default && differs(flag)).map(|(flag, _)| flag).collect()
}

/// The value of `--peers` in a description.
pub fn peers_flag(description: &str) -> &str {
    description.split_whitespace().nth(1).unwrap_or_default()
}

fn peers_in(description: &str) -> impl Iterator<Item = &str> {
    peers_flag(description).split(',')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_quota_flags_are_reported() {
        let founded = "--peers n1=a:1 --shards-per-tenant 70 --runs-per-tenant 10000 (first state 01020304)";
        let ignored = |shards_per_tenant, runs_per_tenant| {
            ignored_quota_flags(&Quotas { shards_per_tenant, runs_per_tenant }, founded).join(", ")
        };
        let default = Quotas::default();
        assert_eq!(ignored(70, default.runs_per_tenant), "");
        assert_eq!(ignored(default.shards_per_tenant, 10_000), "", "defaults are not reported");
        assert_eq!(ignored(7, 1), "--shards-per-tenant 7, --runs-per-tenant 1");
    }
}
