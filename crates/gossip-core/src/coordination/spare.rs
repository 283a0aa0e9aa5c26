//! Drops the responses of finished shards when a request needs their room. `quotas.proto` has the rules.
//!
//! No check counts these responses, so a request never fails because of them. It frees only about as much as it adds,
//! which keeps each log entry quick to apply.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::ids::{RunId, TenantId};
use super::state::State;

/// Where the spare responses are. Derived from the runs.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct SpareIndex {
    /// The tenants that have some, by their size.
    tenants: BTreeSet<(u64, TenantId)>,
    /// The runs that have some, by tenant and by the age of the oldest.
    runs: BTreeMap<(TenantId, u64), RunId>,
}

impl SpareIndex {
    pub(super) fn update_tenant(&mut self, tenant: &TenantId, before: u64, after: u64) {
        if before != after {
            self.tenants.remove(&(before, tenant.clone()));
            self.tenants.extend((after > 0).then(|| (after, tenant.clone())));
        }
    }

    pub(super) fn update_run(&mut self, tenant: &TenantId, run: &RunId, before: Option<u64>, after: Option<u64>) {
        if before == after {
            return;
        }
        if let Some(index) = before {
            self.runs.remove(&(tenant.clone(), index));
        }
        self.runs.extend(after.map(|index| ((tenant.clone(), index), run.clone())));
    }

    fn oldest_run(&self, tenant: &TenantId) -> Option<RunId> {
        self.runs.range((tenant.clone(), 0)..=(tenant.clone(), u64::MAX)).next().map(|(_, run)| run.clone())
    }
}

impl State {
    /// Frees the bytes that a tenant's request has `added` beyond a ceiling, as far as there are spare responses.
    pub(super) fn make_room(&mut self, tenant: &TenantId, added: u64) {
        let tenant_limit = self.data.ceiling_of(tenant).max(self.data.usage_of(tenant).stored - added);
        let cluster_limit = self.data.settings.cluster_ceiling().max(self.data.usage.stored - added);
        while self.data.usage_of(tenant).stored > tenant_limit && self.drop_oldest(tenant).is_some() {}
        while self.data.usage.stored > cluster_limit {
            let largest = self.spare.tenants.last().map(|(_, largest)| largest.clone());
            if largest.and_then(|largest| self.drop_oldest(&largest)).is_none() {
                break;
            }
        }
    }

    /// Drops the spare responses of one of a tenant's shards. `None` if there are none.
    fn drop_oldest(&mut self, tenant: &TenantId) -> Option<()> {
        let name = self.spare.oldest_run(tenant)?;
        let planted = self.planted;
        self.change_run(tenant, &name, |run| {
            let (_, slot) = run.shards.oldest_spare()?;
            run.log.drop_responses(slot, &mut run.shards, planted);
            Some(())
        })?
    }
}
