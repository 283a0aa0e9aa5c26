//! Pools: runs whose items never finish, and are shared equally among the workers. This file has their RPCs.

mod balance;
mod failover;
mod item;
mod share;
mod worker;

use std::time::Duration;

use gossip_proto::v1;

pub use item::Item;
pub use worker::PoolOptions;

use crate::call::retry::Kind;
use crate::client::Client;
use crate::error::Error;
use crate::values::convert::{self, millis};
use crate::values::opid::OpId;
use crate::values::types::{Consistency, PoolInfo, PoolMember, Read};

impl Client {
    /// Creates a pool with up to 10,000 items, atomically. [`Client::work_pool`] processes them.
    ///
    /// # Errors
    /// `RUN_EXISTS`; `SHARD_EXISTS` if an item occurs twice; `LIMIT_EXCEEDED`; `LEVEL_TOO_LOW` below cluster level 3.
    pub async fn create_pool(&self, op: OpId, run: &str, metadata: Vec<u8>, items: Vec<Vec<u8>>) -> Result<(), Error> {
        let request =
            v1::CreatePoolRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string(), metadata, items };
        self.unary(Kind::Mutation, request).await.map(drop)
    }

    /// Adds up to 10,000 items to a pool, all or none.
    ///
    /// # Errors
    /// `SHARD_EXISTS` if an item is in the pool or occurs twice; `WRONG_RUN_KIND`, `RUN_ENDED`, `LIMIT_EXCEEDED`.
    pub async fn add_items(&self, op: OpId, run: &str, items: Vec<Vec<u8>>) -> Result<(), Error> {
        let request = v1::AddItemsRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string(), items };
        self.unary(Kind::Mutation, request).await.map(drop)
    }

    /// Removes up to 10,000 items from a pool, all or none. Their owners stop shortly afterwards,
    /// and their cursors are deleted.
    ///
    /// # Errors
    /// `SHARD_NOT_FOUND` if an item is not in the pool or occurs twice; `WRONG_RUN_KIND`, `RUN_ENDED`.
    pub async fn remove_items(&self, op: OpId, run: &str, items: Vec<Vec<u8>>) -> Result<(), Error> {
        let request = v1::RemoveItemsRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string(), items };
        self.unary(Kind::Mutation, request).await.map(drop)
    }

    /// Reads a pool's members, and how many items have no owner. [`Client::list_shards`] lists the items.
    ///
    /// # Errors
    /// `RUN_NOT_FOUND`, `WRONG_RUN_KIND`; `READ_UNCONFIRMED` while no majority can be reached.
    pub async fn get_pool(&self, run: &str, consistency: Consistency) -> Result<Read<PoolInfo>, Error> {
        Ok(self.read_pool(run, "", consistency).await?.map(|(pool, _)| pool))
    }

    /// Also returns the shards of `worker` whose items are being removed.
    async fn read_pool(
        &self,
        run: &str,
        worker: &str,
        consistency: Consistency,
    ) -> Result<Read<(PoolInfo, Vec<String>)>, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        let request =
            v1::GetPoolRequest { tenant: self.tenant(), run: run.into(), consistency, at_least, worker: worker.into() };
        let response = self.unary(Kind::Read, request).await?;
        let member = |v1::PoolMember { worker, capacity, held }| PoolMember { worker, capacity, held };
        let pool = PoolInfo {
            status: convert::run_status(response.status())?,
            items: response.items,
            unowned: response.unowned,
            members: response.members.into_iter().map(member).collect(),
        };
        convert::read((pool, response.removing), response.read)
    }

    async fn join_pool(&self, run: &str, worker: &str, length: Duration, capacity: Option<u32>) -> Result<(), Error> {
        let op_id = self.op_id().to_string();
        let lease_ms = millis(length);
        let request = v1::JoinPoolRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id,
            worker: worker.into(),
            lease_ms,
            capacity,
        };
        self.unary(Kind::Mutation, request).await.map(drop)
    }

    async fn leave_pool(&self, run: &str, worker: &str) -> Result<(), Error> {
        let op_id = self.op_id().to_string();
        let request = v1::LeavePoolRequest { tenant: self.tenant(), run: run.into(), op_id, worker: worker.into() };
        self.unary(Kind::Mutation, request).await.map(drop)
    }
}
