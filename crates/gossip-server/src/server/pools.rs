//! Implements `PoolService` and `LockService`.

use gossip_core::coordination::answer::{PoolView, Query, View};
use gossip_core::coordination::{Answer, Invalid, Item, Op, RunId, WorkerId};
use gossip_proto::v1;
use gossip_proto::v1::lock_service_server::LockService;
use gossip_proto::v1::pool_service_server::PoolService;
use tonic::Request;

use super::convert::{self, lease, wire_grant};
use super::{Reply, ServiceState, Target, read_response, split_request, unexpected_response};

/// Implements `PoolService` and `LockService`.
#[derive(Clone, Debug)]
pub struct Pools(pub ServiceState);

impl Pools {
    async fn change(&self, target: Target<'_>, op: Result<Op, Invalid>) -> Reply<v1::PoolResponse> {
        match self.0.mutate(target, 0, op).await? {
            (Answer::Done | Answer::Run(_), write) => Ok(self.0.mutation_response(v1::PoolResponse { write })),
            other => Err(unexpected_response(&other)),
        }
    }
}

fn items(items: Vec<Vec<u8>>) -> Vec<Item> {
    items.into_iter().map(Item).collect()
}

fn wire_pool(pool: PoolView, read: v1::ReadInfo) -> v1::GetPoolResponse {
    let members = pool.members.into_iter();
    v1::GetPoolResponse {
        status: convert::wire_run_status(pool.status).into(),
        items: pool.items,
        unowned: pool.unowned,
        members: members
            .map(|member| v1::PoolMember {
                worker: member.worker.to_string(),
                capacity: member.capacity,
                held: member.held,
            })
            .collect(),
        removing: pool.removing.iter().map(ToString::to_string).collect(),
        read: Some(read),
    }
}

#[tonic::async_trait]
impl PoolService for Pools {
    async fn create_pool(&self, request: Request<v1::CreatePoolRequest>) -> Reply<v1::PoolResponse> {
        let (auth, request) = split_request(request);
        let op = Op::CreatePool { metadata: request.metadata, items: items(request.items) };
        self.change(target!(auth, request), Ok(op)).await
    }

    async fn add_items(&self, request: Request<v1::AddItemsRequest>) -> Reply<v1::PoolResponse> {
        let (auth, request) = split_request(request);
        self.change(target!(auth, request), Ok(Op::AddItems { items: items(request.items) })).await
    }

    async fn remove_items(&self, request: Request<v1::RemoveItemsRequest>) -> Reply<v1::PoolResponse> {
        let (auth, request) = split_request(request);
        self.change(target!(auth, request), Ok(Op::RemoveItems { items: items(request.items) })).await
    }

    async fn join_pool(&self, request: Request<v1::JoinPoolRequest>) -> Reply<v1::PoolResponse> {
        let (auth, request) = split_request(request);
        let v1::JoinPoolRequest { lease_ms, capacity, .. } = request;
        let op = WorkerId::parse("worker", &request.worker).map(|worker| Op::JoinPool { worker, lease_ms, capacity });
        self.change(target!(auth, request), op).await
    }

    async fn leave_pool(&self, request: Request<v1::LeavePoolRequest>) -> Reply<v1::PoolResponse> {
        let (auth, request) = split_request(request);
        let op = WorkerId::parse("worker", &request.worker).map(|worker| Op::LeavePool { worker });
        self.change(target!(auth, request), op).await
    }

    async fn report_item(&self, request: Request<v1::ReportItemRequest>) -> Reply<v1::PoolResponse> {
        let (auth, request) = split_request(request);
        let op =
            lease(request.lease, &self.0.fence_offset).map(|lease| Op::ReportItem { lease, reason: request.reason });
        self.change(target!(auth, request), op).await
    }

    async fn get_pool(&self, request: Request<v1::GetPoolRequest>) -> Reply<v1::GetPoolResponse> {
        let (auth, request) = split_request(request);
        let query = || -> Result<Query, Invalid> {
            let worker = Some(&request.worker).filter(|worker| !worker.is_empty());
            Ok(Query::Pool {
                run: RunId::parse("run", &request.run)?,
                worker: worker.map(|worker| WorkerId::parse("worker", worker)).transpose()?,
            })
        };
        let read = self.0.read((&auth, &request.tenant), fresh!(request), query()).await?;
        let info = convert::read_info(&read, request.consistency);
        match read.view {
            View::Pool(pool) => Ok(read_response(&read.room, wire_pool(pool, info))),
            other => Err(unexpected_response(&other)),
        }
    }
}

#[tonic::async_trait]
impl LockService for Pools {
    async fn lock(&self, request: Request<v1::LockRequest>) -> Reply<v1::GrantResponse> {
        let (auth, request) = split_request(request);
        let v1::LockRequest { tenant, name, op_id, worker, lease_ms, wait_ms, waited_ms } = request;
        let op =
            WorkerId::parse("worker", &worker).map(|worker| Op::Lock { name: Item(name), worker, lease_ms, waited_ms });
        let target = Target { auth: &auth, tenant: &tenant, run: RunId::LOCKS, op_id: &op_id };
        match self.0.mutate(target, wait_ms, op).await? {
            (Answer::Granted(grant), write) => {
                Ok(self.0.mutation_response(wire_grant(grant, write, &self.0.fence_offset)))
            }
            other => Err(unexpected_response(&other)),
        }
    }
}
