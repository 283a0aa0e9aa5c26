//! RPCs of the quota service.

use gossip_proto::v1;

use crate::call::retry::Kind;
use crate::client::Client;
use crate::error::Error;
use crate::values::convert;
use crate::values::opid::OpId;
use crate::values::types::{Consistency, Read};

/// Amounts of the three things that quotas limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    /// The size of runs. In a quota, `None` means that it is not limited.
    pub bytes: Option<u64>,
    /// The number of shards, including finished ones.
    pub shards: Option<u64>,
    /// The number of runs, including ended ones.
    pub runs: Option<u64>,
}

/// A tenant's use and quotas.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenantQuota {
    /// The tenant's name.
    pub tenant: String,
    /// The tenant's current usage.
    pub used: Amounts,
    /// The tenant's limits.
    pub quota: Amounts,
}

/// The use and the quotas of the cluster and of some tenants.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quotas {
    /// The size of all runs.
    pub cluster_bytes: u64,
    /// The limit on that size. `None` below cluster level 3.
    pub cluster_quota: Option<u64>,
    /// The quotas of a tenant that has none of its own.
    pub tenant_default: Amounts,
    /// The tenants, sorted by name.
    pub tenants: Vec<TenantQuota>,
    /// Pass this as `after` to get the next page. `None` on the last page.
    pub next: Option<String>,
}

impl Client {
    /// Reads the use and the quotas of the cluster and of this client's tenant.
    ///
    /// # Errors
    /// `READ_UNCONFIRMED` while no majority can be reached.
    pub async fn get_quota(&self, consistency: Consistency) -> Result<Read<Quotas>, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        quotas(self.unary(Kind::Read, v1::GetQuotaRequest { tenant: self.tenant(), consistency, at_least }).await?)
    }

    /// Like [`Client::get_quota`], for up to `size` tenants after `after`. A `size` of 0 selects the default.
    ///
    /// # Errors
    /// `FORBIDDEN` unless the caller may read every tenant.
    pub async fn list_quotas(
        &self,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> Result<Read<Quotas>, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        let request =
            v1::ListQuotasRequest { consistency, page_size: size, after: after.unwrap_or_default().into(), at_least };
        quotas(self.unary(Kind::Read, request).await?)
    }

    /// Changes the quotas of one tenant, or with `None` of every tenant that has none of its own, and the
    /// cluster's byte quota. A number that is `None` leaves that quota unchanged, and 0 restores its default.
    /// Lowering a quota deletes nothing.
    ///
    /// # Errors
    /// `FORBIDDEN` unless the caller is an operator of every tenant; `LEVEL_TOO_LOW` below cluster level 3.
    pub async fn set_quotas(
        &self,
        op: OpId,
        tenant: Option<&str>,
        quota: Amounts,
        cluster_quota: Option<u64>,
    ) -> Result<(), Error> {
        if tenant == Some("") {
            return Err(Error::own("INVALID_ARGUMENT", true, "tenant: must not be empty"));
        }
        let Amounts { bytes, shards, runs } = quota;
        let request = v1::SetQuotasRequest {
            tenant: tenant.unwrap_or_default().into(),
            op_id: op.to_string(),
            quota: Some(v1::Amounts { bytes, shards, runs }),
            cluster_quota,
        };
        self.unary(Kind::Mutation, request).await.map(drop)
    }
}

fn quotas(response: v1::QuotasResponse) -> Result<Read<Quotas>, Error> {
    let amounts = |amounts: Option<v1::Amounts>| {
        let v1::Amounts { bytes, shards, runs } = amounts.unwrap_or_default();
        Amounts { bytes, shards, runs }
    };
    let tenant =
        |row: v1::TenantQuota| TenantQuota { tenant: row.tenant, used: amounts(row.used), quota: amounts(row.quota) };
    let quotas = Quotas {
        cluster_bytes: response.cluster_bytes,
        cluster_quota: response.cluster_quota,
        tenant_default: amounts(response.tenant_default),
        tenants: response.tenants.into_iter().map(tenant).collect(),
        next: Some(response.next).filter(|next| !next.is_empty()),
    };
    convert::read(quotas, response.read)
}
