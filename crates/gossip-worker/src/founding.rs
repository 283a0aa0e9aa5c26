//! How a cluster begins: empty, or with the state of a lost one.

use gossip_core::consensus::{Group, Members, SnapshotRecord};
use gossip_core::coordination::State;
use gossip_core::coordination::limits::Quotas;
use gossip_core::mutants::Planted;
use sha2::{Digest, Sha256};

use crate::backup::Backup;

/// What a cluster is founded with. It decides the first state of every founder, so it must be the same on each of them.
#[derive(Clone, Debug, PartialEq)]
pub struct Founding {
    /// In words, for those who look for the difference.
    pub words: String,
    /// The id of the cluster: a hash of all of it, the first state's bytes included.
    pub cluster: String,
    /// The first record of every founder's log.
    pub record: SnapshotRecord,
}

impl Founding {
    /// The founding of `members`.
    pub fn of(members: &Members, quotas: &Quotas) -> Self {
        let record = Group::bootstrap_record(members, &State::new(quotas.clone(), Planted::NONE));
        Founding::on(record, members, &quota_flags(quotas).join(" "))
    }

    /// A cluster of `members` that is restored from `backup`. The first founder passes the cluster's first log `index`. The others pass
    /// `None`, and get their state from it.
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

    fn on(record: SnapshotRecord, members: &Members, rest: &str) -> Self {
        let peers: Vec<_> = members.nodes.iter().map(|member| format!("{}={}", member.name, member.address)).collect();
        let state: String = Sha256::digest(&record.data).iter().take(4).map(|byte| format!("{byte:02x}")).collect();
        let words = format!("--peers {} {rest} (first state {state})", peers.join(","));
        let mut hash = Sha256::new();
        hash.update(&words);
        hash.update(&record.data);
        let cluster = hash.finalize().iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        Founding { words, cluster, record }
    }

    /// Whether a founding told in `words` had the same `--peers`.
    pub fn same_peers(&self, words: &str) -> bool {
        peers_in(&self.words).eq(peers_in(words))
    }

    /// Whether it had the same names in `--peers`, wherever they were.
    pub fn same_names(&self, words: &str) -> bool {
        let names = |words| peers_in(words).filter_map(|peer: &str| peer.split_once('=')).map(|(name, _)| name);
        names(&self.words).eq(names(words))
    }
}

/// Whether a founding told in `words` began with a backup.
pub fn is_restored(words: &str) -> bool {
    words.contains(" from entry ")
}

fn quota_flags(quotas: &Quotas) -> [String; 2] {
    let Quotas { shards_per_tenant, runs_per_tenant } = quotas;
    [format!("--shards-per-tenant {shards_per_tenant}"), format!("--runs-per-tenant {runs_per_tenant}")]
}

/// The flags among these quotas that a node sets in vain: its cluster was founded, as `words` tell, with others.
pub fn quotas_in_vain(quotas: &Quotas, words: &str) -> Vec<String> {
    let flags = quota_flags(quotas).into_iter().zip(quota_flags(&Quotas::default()));
    let differs = |flag: &str| !format!("{words} ").contains(&format!("{flag} "));
    flags.filter(|(flag, default)| flag != default && differs(flag)).map(|(flag, _)| flag).collect()
}

fn peers_in(words: &str) -> impl Iterator<Item = &str> {
    words.split_whitespace().nth(1).unwrap_or_default().split(',')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_that_a_founded_cluster_ignores_are_named() {
        let founded = "--peers n1=a:1 --shards-per-tenant 70 --runs-per-tenant 10000 (first state 01020304)";
        let vain = |shards_per_tenant, runs_per_tenant| {
            quotas_in_vain(&Quotas { shards_per_tenant, runs_per_tenant }, founded).join(", ")
        };
        let default = Quotas::default();
        assert_eq!(vain(70, default.runs_per_tenant), "");
        assert_eq!(vain(default.shards_per_tenant, 10_000), "", "whoever leaves the flags out wants nothing");
        assert_eq!(vain(7, 1), "--shards-per-tenant 7, --runs-per-tenant 1");
    }
}
