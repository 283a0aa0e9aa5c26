//! Encodes the state for a comparison between nodes.
//!
//! A snapshot cannot serve for that. It omits the derived data, and a field that it loses by mistake
//! would be missing on both sides. So this copies the state by itself.
//! Its patterns list every field, so that a new field cannot be forgotten.
//!
//! The indexes of names, claims and op ids are too large to copy while consensus waits. Their sizes and first entries
//! stand for them.

use serde::Serialize;

use super::ids::Stamp;
use super::run::Run;
use super::shard::Shard;
use super::snapshot::write;
use super::state::{Data, State, Tenant};
use crate::consensus::Encoder;

impl State {
    /// Copies the state cheaply. The returned function encodes that copy.
    pub(super) fn digest_encoder(&self) -> Encoder {
        let Data { quotas, clock, tenants, idle, floor, settings, is_disk_low, rises, usage, sums, excess } =
            &self.data;
        let own = (quotas.clone(), *clock, idle.clone(), *floor, settings.clone(), rises.clone(), tenants.len());
        let sizes = (*is_disk_low, *usage, *sums, *excess, self.spare.clone());
        let indexes = (self.expiries.clone(), self.lease_ends.clone(), self.surveyed.clone());
        let mut parts = vec![part((self.level, indexes, own, sizes))];
        for (name, Tenant { runs, shards, floor, deletions, deleted_at, usage, sums }) in tenants {
            let deletions = (deletions.clone(), deleted_at.clone());
            parts.push(part((name.clone(), runs.len(), *shards, *floor, deletions, *usage, *sums)));
            for (name, run) in runs {
                parts.extend([part(name.clone()), of_run(run, *clock)]);
            }
        }
        Box::new(move |sink| parts.into_iter().for_each(|part| part(sink)))
    }
}

fn part(value: impl Serialize + Send + 'static) -> Encoder {
    Box::new(move |sink| write(&value, sink))
}

fn of_run(run: &Run, now: Stamp) -> Encoder {
    let Run {
        status,
        metadata,
        reason,
        changed_at,
        children,
        roots,
        shards,
        log,
        claims,
        limit,
        root_bytes,
        retention_ms,
        deletion,
        pool,
    } = run;

    let fields = (*status, metadata.clone(), reason.clone(), *changed_at, *children, *limit, *retention_ms, *deletion);
    let records = (roots.clone(), log.for_digest());
    let sizes = (run.usage(), shards.oldest_spare(), *root_bytes, shards.len(), shards.count());
    let indexes =
        (shards.counts(), shards.highest_fence(), shards.next_slot(), claims.live(now), claims.next_expiry(now));
    let skipped = shards.counts().skipped;
    let shards = shards.frozen();
    let pool = pool.clone();

    Box::new(move |sink| {
        write(&(fields, records, sizes, indexes, skipped), sink);
        // Unlike its encoding, this text includes the pool's indexes.
        write(&format!("{pool:?}"), sink);
        for shard in shards.iter() {
            let Shard { name, root, parent, range, status, fence, lease, cursor, reason, remembered, timing, skipped } =
                &*shard;
            let stored = (name, root, parent, range, status, fence, lease, cursor, reason);
            write(&(stored, remembered, timing, skipped), sink);
        }
    })
}
