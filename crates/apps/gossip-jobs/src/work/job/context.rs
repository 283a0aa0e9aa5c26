//! The state that all parallel loops of a job worker share.

use gossip_common::job::Job;
use gossip_ctl::failure::Failure;
use tokio::sync::RwLock;

use super::health::Health;
use super::output::Output;
use super::persistent;
use super::rate::RateLimit;
use super::template::Template;
use crate::job::sequence::Sequence;
use crate::results::ResultWriter;
use crate::work::supervisor;
use crate::work::worker::Worker;

const DEFAULT_TRIES: u32 = 3;

#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) worker: &'a Worker,
    pub(super) job: Job,
    /// The generator of computed items. `None` if the job has a stored list.
    pub(super) sequence: Option<Sequence>,
    /// `None` with `--persistent`.
    pub(super) template: Option<Template>,
    pub(super) batch: u64,
    pub(super) tries: u32,
    /// Identifies this process. Worker names may be reused after a crash.
    pub(super) process: u64,
    pub(super) output: Output,
    pub(super) rate_limit: Option<RateLimit>,
    pub(super) health: Health,
    /// Each command takes this lock in shared mode. An item suspected of crashing its worker takes it exclusively.
    pub(super) running: RwLock<()>,
}

impl<'a> Context<'a> {
    pub(super) async fn new(worker: &'a Worker, job: Job) -> Result<Self, Failure> {
        let args = &worker.args;
        let batch = args.batch.unwrap_or(1);
        let template = if args.persistent {
            persistent::validate(&args.command, batch).map(|()| None)
        } else {
            Template::new(&args.command, job.kind, batch).map(Some)
        };
        let template = template.map_err(Failure::Usage)?;
        let results = match &args.results {
            Some(folder) => Some(ResultWriter::create(&worker.client, worker.run(), folder).await?),
            None => None,
        };
        Ok(Context {
            worker,
            sequence: Sequence::of(&job).map_err(Failure::Internal)?,
            template,
            job,
            batch,
            tries: worker.args.tries.unwrap_or(DEFAULT_TRIES),
            // The low bits of an op id are random.
            process: worker.client.op_id().get() as u64,
            output: Output::new(args, results).map_err(supervisor::failed)?,
            rate_limit: args.start_interval.map(RateLimit::new),
            health: Health::default(),
            running: RwLock::new(()),
        })
    }

    /// The key at which a shard is split for an idle worker.
    pub(super) fn split_key(&self, position: u64) -> Vec<u8> {
        #[cfg(feature = "mutants")]
        let position = position + u64::from(self.worker.args.mutant.is_some());
        self.job.key(position)
    }
}
