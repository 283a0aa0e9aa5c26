//! RPCs of the run service.

use std::time::Duration;

use gossip_proto::v1;
use gossip_proto::v1::run_service_client::RunServiceClient;
use tonic::transport::Channel;

use crate::call::retry::Kind;
use crate::client::Client;
use crate::error::Error;
use crate::transport::bytes_codec::LARGEST_ANSWER;
use crate::values::convert;
use crate::values::opid::OpId;
use crate::values::types::{Consistency, Page, Read, RunInfo, RunLoad, ShardSpec};

pub(crate) fn service(channel: Channel) -> RunServiceClient<Channel> {
    RunServiceClient::new(channel).max_decoding_message_size(LARGEST_ANSWER)
}

impl Client {
    /// Creates a run. You can register shards until you start it.
    ///
    /// # Errors
    /// `RUN_EXISTS`, `INVALID_ARGUMENT`, `LIMIT_EXCEEDED`.
    pub async fn create_run(&self, op: OpId, run: &str, metadata: Vec<u8>) -> Result<RunInfo, Error> {
        let tenant = self.tenant();
        let op_id = op.to_string();
        let request = v1::CreateRunRequest { tenant, run: run.into(), op_id, metadata };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::run(response.run)
    }

    /// Registers root shards atomically. With `start`, it also starts the run.
    ///
    /// # Errors
    /// `RUN_NOT_OPEN`, `SHARD_EXISTS`, `SHARD_OVERLAP`, `LIMIT_EXCEEDED`.
    pub async fn register_shards(
        &self,
        op: OpId,
        run: &str,
        shards: Vec<ShardSpec>,
        start: bool,
    ) -> Result<RunInfo, Error> {
        let shards = shards.into_iter().map(v1::ShardSpec::from).collect();
        let tenant = self.tenant();
        let op_id = op.to_string();
        let request = v1::RegisterShardsRequest { tenant, run: run.into(), op_id, shards, start };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::run(response.run)
    }

    /// Starts the run. Workers can now acquire its shards, and registration is closed.
    ///
    /// # Errors
    /// `RUN_NOT_OPEN`.
    pub async fn start_run(&self, op: OpId, run: &str) -> Result<RunInfo, Error> {
        let request = v1::StartRunRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string() };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::run(response.run)
    }

    /// Ends the run as done.
    ///
    /// # Errors
    /// `RUN_UNFINISHED` while a shard is active or parked.
    pub async fn complete_run(&self, op: OpId, run: &str) -> Result<RunInfo, Error> {
        let request = v1::CompleteRunRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string() };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::run(response.run)
    }

    /// Ends the run as failed; every unfinished shard is cancelled and its holder fenced.
    ///
    /// # Errors
    /// `RUN_ENDED`.
    pub async fn fail_run(&self, op: OpId, run: &str, reason: &str) -> Result<RunInfo, Error> {
        let tenant = self.tenant();
        let op_id = op.to_string();
        let request = v1::FailRunRequest { tenant, run: run.into(), op_id, reason: reason.into() };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::run(response.run)
    }

    /// Ends the run as cancelled; every unfinished shard is cancelled and its holder fenced.
    ///
    /// # Errors
    /// `RUN_ENDED`.
    pub async fn cancel_run(&self, op: OpId, run: &str, reason: &str) -> Result<RunInfo, Error> {
        let tenant = self.tenant();
        let op_id = op.to_string();
        let request = v1::CancelRunRequest { tenant, run: run.into(), op_id, reason: reason.into() };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::run(response.run)
    }

    /// Limits the run's live leases. `None` removes the limit, and 0 pauses the run. Existing leases are never revoked.
    ///
    /// At the limit, [`Client::claim`] and [`Client::acquire`] queue or fail as they do for a leased shard.
    ///
    /// # Errors
    /// `RUN_ENDED`; `LEVEL_TOO_LOW` below cluster level 2.
    pub async fn set_run_limit(&self, op: OpId, run: &str, limit: Option<u32>) -> Result<RunInfo, Error> {
        let request = v1::SetRunLimitRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string(), limit };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::run(response.run)
    }

    /// Sets how long the run is kept after it has ended, or from now if it has. `None` keeps it until it is deleted.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for less than a second; `LEVEL_TOO_LOW` below cluster level 3.
    pub async fn set_run_retention(&self, op: OpId, run: &str, retention: Option<Duration>) -> Result<RunInfo, Error> {
        let retention_ms = retention.map(convert::millis);
        let request =
            v1::SetRunRetentionRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string(), retention_ms };
        convert::run(self.unary(Kind::Mutation, request).await?.run)
    }

    /// Deletes an ended run with its shards and op ids. If a response was lost and the retry finds
    /// no run, the call succeeds.
    ///
    /// # Errors
    /// `RUN_NOT_ENDED`, `RUN_NOT_FOUND`.
    pub async fn delete_run(&self, op: OpId, run: &str) -> Result<(), Error> {
        let request = v1::DeleteRunRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string() };
        let outcome = self.unary(Kind::Mutation, request).await;
        match outcome {
            Ok(_) => Ok(()),
            Err(error) if error.reason == "RUN_NOT_FOUND" && !error.definite => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Reads a run.
    ///
    /// # Errors
    /// `RUN_NOT_FOUND`; `READ_UNCONFIRMED` while no majority can be reached.
    pub async fn get_run(&self, run: &str, consistency: Consistency) -> Result<Read<RunInfo>, Error> {
        Ok(self.run_load(run, consistency).await?.map(|load| load.run))
    }

    /// As [`Client::get_run`], with the run's live leases, lease limit and skipped shards. Its cost does not grow
    /// with the number of shards, so workers can poll it.
    ///
    /// # Errors
    /// As for [`Client::get_run`].
    pub async fn run_load(&self, run: &str, consistency: Consistency) -> Result<Read<RunLoad>, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        let request = v1::GetRunRequest { tenant: self.tenant(), run: run.into(), consistency, at_least };
        let response = self.unary(Kind::Read, request).await?;
        convert::read(convert::load(response.run)?, response.read)
    }

    /// Returns up to `size` of the tenant's runs, sorted by name and starting after `after`. A
    /// `size` of 0 selects the default.
    ///
    /// # Errors
    /// `READ_UNCONFIRMED` while no majority can be reached.
    pub async fn list_runs(
        &self,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> Result<Read<Page<RunInfo>>, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        let request = v1::ListRunsRequest {
            tenant: self.tenant(),
            consistency,
            page_size: size,
            after: after.unwrap_or_default().into(),
            at_least,
        };
        let response = self.unary(Kind::Read, request).await?;
        let items = response.runs.into_iter().map(|run| convert::run(Some(run))).collect::<Result<_, _>>()?;
        let next = Some(response.next).filter(|next| !next.is_empty());
        convert::read(Page { items, next }, response.read)
    }
}
