//! Selects the newest of several exports from the same cluster.

use super::{Head, UNKNOWN_CLUSTER, UNKNOWN_TERM, source};

/// The index of the backup with the most committed entries.
/// The result does not depend on the order of `heads`, except among backups with the same last entry.
///
/// # Errors
/// There is no backup, or they are from different clusters.
pub fn newest(heads: &[Head]) -> Result<usize, String> {
    let clusters: Vec<_> = heads.iter().filter_map(source).collect();
    let mut pairs = clusters.iter().flat_map(|first| clusters.iter().map(move |other| (first, other)));
    if let Some((first, other)) = pairs.find(|(first, other)| first.differs_from(other)) {
        return Err(format!(
            "the backups are from different clusters, {} and {}: specify backups from a single cluster",
            first.name(),
            other.name()
        ));
    }
    let (snapshots, logs): (Vec<_>, Vec<_>) = heads.iter().enumerate().partition(|(_, head)| head.term == UNKNOWN_TERM);
    // This is Raft's "up-to-date" ordering from leader election. A backup with a known cluster id wins a tie, so that
    // all founding members agree.
    let best = |heads: Vec<(usize, &Head)>| {
        let rank = |head: &Head| (head.term, head.index, head.cluster != UNKNOWN_CLUSTER);
        heads.into_iter().max_by_key(|(_, head)| rank(head)).map(|(position, _)| position)
    };
    match (best(logs), best(snapshots)) {
        (Some(log), Some(snapshot)) => Ok(if may_include(&heads[log], &heads[snapshot]) { log } else { snapshot }),
        (log, snapshot) => log.or(snapshot).ok_or_else(|| "no backup was specified".into()),
    }
}

/// Whether `log` may include all entries of `snapshot`. A snapshot has only committed entries, so such a log cannot
/// have a lower index or lease clock. The clock check detects a deposed leader's log, which may be long but ends at an
/// earlier time.
fn may_include(log: &Head, snapshot: &Head) -> bool {
    log.index >= snapshot.index && log.lease_clock_ms >= snapshot.lease_clock_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(term: u64, index: u64, lease_clock_ms: u64) -> Head {
        let cluster = "c".into();
        let build = String::new();
        Head {
            cluster,
            identity: None,
            index,
            term,
            level: 2,
            lease_clock_ms,
            fence_offset: 0,
            members: vec![],
            runs: 0,
            shards: 0,
            bytes: 0,
            build,
        }
    }

    #[test]
    fn the_backup_with_the_most_committed_entries_is_chosen_in_any_order() {
        for (newer, older) in [
            (head(3, 90, 500), head(2, 150, 600)),
            (head(3, 91, 500), head(3, 90, 500)),
            (head(UNKNOWN_TERM, 900, 700), head(7, 899, 700)),
            (head(7, 900, 700), head(UNKNOWN_TERM, 900, 700)),
            (head(UNKNOWN_TERM, 900, 700), head(2, 950, 300)),
            (head(UNKNOWN_TERM, 900, 700), head(UNKNOWN_TERM, 800, 600)),
            (head(3, 90, 500), Head { cluster: UNKNOWN_CLUSTER.into(), ..head(3, 90, 500) }),
        ] {
            assert_eq!(newest(&[newer.clone(), older.clone()]), Ok(0), "{newer:?}");
            assert_eq!(newest(&[older, newer.clone()]), Ok(1), "{newer:?}");
        }
    }

    #[test]
    fn backups_of_different_clusters_are_rejected() {
        let other = Head { cluster: "d".into(), ..head(1, 1, 1) };
        assert!(newest(&[head(3, 90, 500), other]).unwrap_err().contains("different clusters, c-0 and d-0"));

        let of = |identity: &str| Head { identity: Some(identity.into()), ..head(1, 1, 1) };
        let without_identity = |fence_offset| Head { fence_offset, ..head(1, 1, 1) };
        assert!(newest(&[of("c-0"), of("c-7"), of("c-8")]).unwrap_err().contains("c-7 and c-8"));
        assert!(newest(&[without_identity(7), without_identity(8)]).is_err());
        assert!(newest(&[of("c-0"), of("c-7"), without_identity(7)]).is_ok());
    }
}
