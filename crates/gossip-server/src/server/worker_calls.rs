//! The calls of a worker. `ShardService` and `PipelineService` both serve them.

use gossip_core::coordination::{Answer, Invalid, Op, ShardId, WorkerId};
use gossip_proto::v1;
use tonic::Status;

use super::convert::{cursor, lease, wire_child, wire_cursor, wire_grant};
use super::{ServiceState, Target, unexpected_response};
use crate::auth::AuthContext;

impl ServiceState {
    pub(super) async fn acquire(
        &self,
        auth: &AuthContext,
        request: v1::AcquireRequest,
    ) -> Result<v1::GrantResponse, Status> {
        let op = || -> Result<Op, Invalid> {
            Ok(Op::Acquire {
                shard: ShardId::parse("shard", &request.shard)?,
                worker: WorkerId::parse("worker", &request.worker)?,
                lease_ms: request.lease_ms,
            })
        };

        match self.mutate(target!(auth, request), request.wait_ms, op()).await? {
            (Answer::Granted(grant), write) => Ok(wire_grant(grant, write, &self.fence_offset)),
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn claim(
        &self,
        auth: &AuthContext,
        request: v1::ClaimRequest,
    ) -> Result<v1::GrantResponse, Status> {
        let worker = WorkerId::parse("worker", &request.worker);
        let op = worker.map(|worker| Op::Claim { worker, lease_ms: request.lease_ms });
        match self.mutate(target!(auth, request), request.wait_ms, op).await? {
            (Answer::Granted(grant), write) => Ok(wire_grant(grant, write, &self.fence_offset)),
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn renew(
        &self,
        auth: &AuthContext,
        request: v1::RenewRequest,
    ) -> Result<v1::RenewResponse, Status> {
        let op = lease(request.lease, &self.fence_offset).map(|lease| Op::Renew { lease, lease_ms: request.lease_ms });
        match self.mutate(target!(auth, request), 0, op).await? {
            (Answer::Renewed { granted, deadline }, write) => {
                Ok(v1::RenewResponse { granted_ms: granted.0, deadline_ms: deadline.0, write })
            }
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn checkpoint(
        &self,
        auth: &AuthContext,
        request: v1::CheckpointRequest,
    ) -> Result<v1::CheckpointResponse, Status> {
        let moved = request.cursor.ok_or_else(|| Invalid::new("cursor", "is missing")).map(cursor);
        let op =
            lease(request.lease, &self.fence_offset).and_then(|lease| Ok(Op::Checkpoint { lease, cursor: moved? }));
        match self.mutate(target!(auth, request), 0, op).await? {
            (Answer::Checkpointed { cursor }, write) => {
                Ok(v1::CheckpointResponse { cursor: Some(wire_cursor(cursor)), write })
            }
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn release(
        &self,
        auth: &AuthContext,
        request: v1::ReleaseRequest,
    ) -> Result<v1::ReleaseResponse, Status> {
        let op = lease(request.lease, &self.fence_offset).map(|lease| Op::Release { lease });
        match self.mutate(target!(auth, request), 0, op).await? {
            (Answer::Released, write) => Ok(v1::ReleaseResponse { write }),
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn complete(
        &self,
        auth: &AuthContext,
        request: v1::CompleteRequest,
    ) -> Result<v1::CompleteResponse, Status> {
        let cursor = request.cursor.map(cursor);
        let op = lease(request.lease, &self.fence_offset).map(|lease| Op::Complete { lease, cursor });
        match self.mutate(target!(auth, request), 0, op).await? {
            (Answer::Completed, write) => Ok(v1::CompleteResponse { write }),
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn park(&self, auth: &AuthContext, request: v1::ParkRequest) -> Result<v1::ParkResponse, Status> {
        let reason = request.reason;
        let op = lease(request.lease, &self.fence_offset).map(|lease| Op::Park { lease, reason });
        match self.mutate(target!(auth, request), 0, op).await? {
            (Answer::Parked, write) => Ok(v1::ParkResponse { write }),
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn split_replace(
        &self,
        auth: &AuthContext,
        request: v1::SplitReplaceRequest,
    ) -> Result<v1::SplitReplaceResponse, Status> {
        let cuts = request.cuts.into_iter().map(Into::into).collect();
        let op = lease(request.lease, &self.fence_offset).map(|lease| Op::SplitReplace { lease, cuts });
        match self.mutate(target!(auth, request), 0, op).await? {
            (Answer::Replaced { children }, write) => {
                Ok(v1::SplitReplaceResponse { children: children.into_iter().map(wire_child).collect(), write })
            }
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) async fn split_residual(
        &self,
        auth: &AuthContext,
        request: v1::SplitResidualRequest,
    ) -> Result<v1::SplitResidualResponse, Status> {
        let at = request.at.into();
        let op = lease(request.lease, &self.fence_offset).map(|lease| Op::SplitResidual { lease, at });
        match self.mutate(target!(auth, request), 0, op).await? {
            (Answer::Split { residual }, write) => {
                Ok(v1::SplitResidualResponse { residual: Some(wire_child(residual)), write })
            }
            other => Err(unexpected_response(&other)),
        }
    }
}
