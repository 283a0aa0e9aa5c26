//! Implements `QuotaService`.

use gossip_core::coordination::answer::{Amounts, Query, View};
use gossip_core::coordination::{Answer, Invalid, Op, QuotaChange, TenantId};
use gossip_proto::v1;
use gossip_proto::v1::quota_service_server::QuotaService;
use tonic::Request;

use super::{Freshness, Reply, ServiceState, Target, convert, read_response, split_request, unexpected_response};
use crate::auth::AuthContext;

/// Stands for the tenant or the run in a request that has none.
const NO_NAME: &str = "-";

/// Implements `QuotaService`.
#[derive(Clone, Debug)]
pub struct Quotas(pub ServiceState);

impl Quotas {
    async fn read(
        &self,
        caller: (&AuthContext, &str),
        fresh: Freshness,
        query: Result<Query, Invalid>,
    ) -> Reply<v1::QuotasResponse> {
        let read = self.0.read(caller, fresh, query).await?;
        let info = convert::read_info(&read, fresh.consistency);
        let View::Quotas(view) = read.view else { return Err(unexpected_response(&read.view)) };
        let amounts = |Amounts { bytes, shards, runs }| Some(v1::Amounts { bytes, shards, runs });
        let tenant = |(tenant, used, quota): &(TenantId, Amounts, Amounts)| v1::TenantQuota {
            tenant: tenant.to_string(),
            used: amounts(*used),
            quota: amounts(*quota),
        };
        let response = v1::QuotasResponse {
            cluster_bytes: view.cluster_bytes,
            cluster_quota: view.cluster_quota,
            tenant_default: amounts(view.tenant_default),
            tenants: view.tenants.iter().map(tenant).collect(),
            next: view.tenants.last().filter(|_| view.more).map(|(last, ..)| last.to_string()).unwrap_or_default(),
            read: Some(info),
        };
        Ok(read_response(&read.room, response))
    }
}

#[tonic::async_trait]
impl QuotaService for Quotas {
    async fn get_quota(&self, request: Request<v1::GetQuotaRequest>) -> Reply<v1::QuotasResponse> {
        let (auth, request) = split_request(request);
        self.read((&auth, &request.tenant), fresh!(request), Ok(Query::Quota)).await
    }

    async fn list_quotas(&self, request: Request<v1::ListQuotasRequest>) -> Reply<v1::QuotasResponse> {
        let (auth, request) = split_request(request);
        let query = || -> Result<Query, Invalid> {
            Ok(Query::Quotas {
                after: convert::tenant_after(&request.after)?,
                limit: convert::page_size(request.page_size)?,
            })
        };
        self.read((&auth, NO_NAME), fresh!(request), query()).await
    }

    async fn set_quotas(&self, request: Request<v1::SetQuotasRequest>) -> Reply<v1::SetQuotasResponse> {
        let (auth, request) = split_request(request);
        let v1::Amounts { bytes, shards, runs } = request.quota.unwrap_or_default();
        let is_for_tenant = !request.tenant.is_empty();
        let change = QuotaChange { is_for_tenant, cluster_bytes: request.cluster_quota, bytes, shards, runs };
        let tenant = if is_for_tenant { &request.tenant } else { NO_NAME };
        let target = Target { auth: &auth, tenant, run: NO_NAME, op_id: &request.op_id };
        match self.0.mutate(target, 0, Ok(Op::SetQuotas(change))).await? {
            (Answer::Done, write) => Ok(self.0.mutation_response(v1::SetQuotasResponse { write })),
            other => Err(unexpected_response(&other)),
        }
    }
}
