//! The recorded mutations.

use std::time::Duration;

use gossip_check::model::{Id, LeaseId, Mutation, Request, Root, Write};
use gossip_client::clock::Moment;
use gossip_client::{Child, Client, Cursor, Grant, LeaseRef, OpId, ShardSpec, with_place};

use super::answers::{cursor, range};
use super::caller::{Caller, Outcome};
use super::duplicates::DuplicateDelay;
use super::reads::NodeAddress;
use super::shard_names::run_of;
use super::values::millis;

/// A request that owns its data, so that it can be sent twice.
macro_rules! request {
    ($($owned:ident),*; $client:ident => $call:expr) => {
        move |$client: Client| {
            $(let $owned = $owned.clone();)*
            async move { $call.await }
        }
    };
}

/// The length of a cursor's token, in bytes.
const TOKEN: usize = 4;

fn asked(run: &str, op: OpId, mutation: Mutation) -> Request {
    Request { tenant: Id::default(), run: run.into(), op_id: op.to_string().into(), mutation }
}

fn under(op: OpId, lease: &LeaseRef, write: Write) -> Request {
    let held = LeaseId { shard: lease.shard[..].into(), worker: lease.worker[..].into(), fence: lease.fence };
    asked(run_of(&lease.shard), op, Mutation::Write(held, write))
}

impl Caller {
    /// Acquires a shard's lease.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn acquire(&mut self, op: OpId, shard: &str, wait: Duration) -> Outcome<Grant> {
        let worker = self.worker.clone();
        let lease = self.lease;
        let shard = shard.to_owned();
        let mutation =
            Mutation::Acquire { shard: shard[..].into(), worker: worker[..].into(), lease_ms: millis(lease) };
        let asked = asked(run_of(&shard), op, mutation);
        let request = request!(shard, worker; client =>
            client.acquire(op, run_of(&shard), &shard, &worker, lease, wait));
        self.send_waiting(&asked, wait, DuplicateDelay::Soon, request).await
    }

    /// Claims any free shard.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn claim(&mut self, op: OpId, run: &str, wait: Duration) -> Outcome<Grant> {
        let worker = self.worker.clone();
        let lease = self.lease;
        let run = run.to_owned();
        let asked = asked(&run, op, Mutation::Claim { worker: worker[..].into(), lease_ms: millis(lease) });
        let request = request!(run, worker; client => client.claim(op, &run, &worker, lease, wait));
        self.send_waiting(&asked, wait, DuplicateDelay::Soon, request).await
    }

    /// Renews the lease. Returns the time until which the holder may rely on it.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn renew(&mut self, lease: &LeaseRef, length: Duration) -> Outcome<Moment> {
        let op = self.op_id();
        let lease = lease.clone();
        let asked = under(op, &lease, Write::Renew { lease_ms: millis(length) });
        let request = request!(lease; client => client.renew(op, run_of(&lease.shard), &lease, length));
        self.send(&asked, DuplicateDelay::PastTheLease, request).await.map(|renewal| renewal.believed_until)
    }

    /// Moves the cursor, with a token that distinguishes this checkpoint from others at the same key.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn checkpoint(&mut self, op: OpId, lease: &LeaseRef, at: &[u8]) -> Outcome<()> {
        let id = op.to_string().into_bytes();
        let lease = lease.clone();
        let to = Cursor { key: at.to_vec(), token: id[id.len() - TOKEN..].to_vec() };
        let asked = under(op, &lease, Write::Checkpoint(cursor(&to)));
        let request = request!(lease, to; client => client.checkpoint(op, run_of(&lease.shard), &lease, to));
        self.send(&asked, DuplicateDelay::PastTheLease, request).await.map(drop)
    }

    /// Releases the lease.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn release(&mut self, lease: &LeaseRef) -> Outcome<()> {
        let op = self.op_id();
        let lease = lease.clone();
        let asked = under(op, &lease, Write::Release);
        let request = request!(lease; client => client.release(op, run_of(&lease.shard), &lease));
        self.send(&asked, DuplicateDelay::PastTheLease, request).await
    }

    /// Finishes the shard.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn complete(&mut self, op: OpId, lease: &LeaseRef) -> Outcome<()> {
        let lease = lease.clone();
        let asked = under(op, &lease, Write::Complete(None));
        let request = request!(lease; client => client.complete(op, run_of(&lease.shard), &lease, None));
        self.send(&asked, DuplicateDelay::PastTheLease, request).await
    }

    /// Parks the shard.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn park(&mut self, lease: &LeaseRef) -> Outcome<()> {
        let op = self.op_id();
        let lease = lease.clone();
        let asked = under(op, &lease, Write::Park { reason: "looks odd".into() });
        let request = request!(lease; client => client.park(op, run_of(&lease.shard), &lease, "looks odd"));
        self.send(&asked, DuplicateDelay::PastTheLease, request).await
    }

    /// Unparks a shard, making it active again.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn unpark(&mut self, shard: &str) -> Outcome<u64> {
        let op = self.op_id();
        let shard = shard.to_owned();
        let asked = asked(run_of(&shard), op, Mutation::Unpark { shard: shard[..].into() });
        let request = request!(shard; client => client.unpark(op, run_of(&shard), &shard));
        self.send(&asked, DuplicateDelay::Soon, request).await
    }

    /// Replaces the shard with its child shards.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn split_replace(&mut self, op: OpId, lease: &LeaseRef, cuts: Vec<Vec<u8>>) -> Outcome<Vec<Child>> {
        let lease = lease.clone();
        let asked = under(op, &lease, Write::SplitReplace { cuts: cuts.iter().map(|cut| cut[..].into()).collect() });
        let request = request!(lease, cuts; client => client.split_replace(op, run_of(&lease.shard), &lease, cuts));
        self.send(&asked, DuplicateDelay::PastTheLease, request).await
    }

    /// Splits off the end of the shard's range.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn split_residual(&mut self, op: OpId, lease: &LeaseRef, at: Vec<u8>) -> Outcome<Child> {
        let lease = lease.clone();
        let asked = under(op, &lease, Write::SplitResidual { at: at[..].into() });
        let request = request!(lease, at; client => client.split_residual(op, run_of(&lease.shard), &lease, at));
        self.send(&asked, DuplicateDelay::PastTheLease, request).await
    }

    /// Creates and starts a run with these shards.
    ///
    /// # Errors
    /// The reason for the rejection.
    pub async fn register(&mut self, run: &str, shards: Vec<ShardSpec>) -> Outcome<()> {
        let create = self.op_id();
        let name = run.to_owned();
        let asked = asked(run, create, Mutation::CreateRun { metadata: [].into() });
        let request = request!(name; client => client.create_run(create, &name, Vec::new()));
        self.send(&asked, DuplicateDelay::Soon, request).await?;
        self.start(run, shards).await
    }

    /// Creates an empty run with a request that is never retried or duplicated.
    /// A late copy could recreate the run after its deletion.
    ///
    /// # Errors
    /// The reason for the failure. The run may still have been created.
    pub async fn create_once(&mut self, run: &str, nodes: &[NodeAddress]) -> Outcome<()> {
        let create = self.op_id();
        let value = asked(run, create, Mutation::CreateRun { metadata: [].into() }).to_value();
        let mut outcome = Err("UNREACHABLE".to_owned());
        for node in nodes {
            let call = self.begin("create-run", value.clone()).sent_to(&node.name);
            let answered = with_place(self.client.pinned(&node.address).create_run(create, run, Vec::new())).await;
            let definite = answered.0.as_ref().err().is_none_or(|error| error.definite);
            outcome = self.end(call, answered).map(drop);
            if outcome.is_ok() || !definite {
                break;
            }
        }
        outcome
    }

    /// Registers a run's shards, and starts it.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn start(&mut self, run: &str, shards: Vec<ShardSpec>) -> Outcome<()> {
        let start = self.op_id();
        let run = run.to_owned();
        let root = |spec: &ShardSpec| Root {
            shard: spec.shard[..].into(),
            range: range(&spec.range),
            metadata: spec.metadata[..].into(),
        };
        let asked = asked(&run, start, Mutation::Register { shards: shards.iter().map(root).collect(), start: true });
        let request = request!(run, shards; client => client.register_shards(start, &run, shards, true));
        self.send(&asked, DuplicateDelay::Soon, request).await.map(drop)
    }

    /// Ends a run in one of the three ways: `complete-run`, `fail-run`, `cancel-run`.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn end_run(&mut self, f: &'static str, run: &str) -> Outcome<()> {
        const REASON: &str = "the workload says so";
        let op = self.op_id();
        let run = run.to_owned();
        let mutation = match f {
            "complete-run" => Mutation::CompleteRun,
            "fail-run" => Mutation::FailRun { reason: REASON.into() },
            _ => Mutation::CancelRun { reason: REASON.into() },
        };
        let asked = asked(&run, op, mutation);
        let request = move |client: Client| {
            let run = run.clone();
            async move {
                match f {
                    "complete-run" => client.complete_run(op, &run).await,
                    "fail-run" => client.fail_run(op, &run, REASON).await,
                    _ => client.cancel_run(op, &run, REASON).await,
                }
            }
        };
        self.send(&asked, DuplicateDelay::Soon, request).await.map(drop)
    }

    /// Deletes a run.
    ///
    /// # Errors
    /// The reason why the call was rejected or failed.
    pub async fn delete_run(&mut self, run: &str) -> Outcome<()> {
        let op = self.op_id();
        let run = run.to_owned();
        let asked = asked(&run, op, Mutation::DeleteRun);
        let request = request!(run; client => client.delete_run(op, &run));
        self.send(&asked, DuplicateDelay::Soon, request).await
    }

    /// Begins an unfenced critical section.
    pub fn enter(&self, lease: &LeaseRef) -> crate::record::recorder::Call {
        self.begin("section", super::values::section(lease))
    }
}
