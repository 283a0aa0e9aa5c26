//! Load that runs alongside every workload, and uses the client library as applications do.
//!
//! Each part has its own tenant, so unrecorded calls cannot affect the runs that the history records.

mod backups;
pub mod flood;
mod forwarded;
mod guards;
pub mod large_writes;
mod overtaking;
mod pages;
pub mod restore;
#[cfg(test)]
mod table;
mod waits;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use gossip_client::{Client, Consistency, Error, LeaseRef, Reason, RunStatus, ShardSpec, Tls};
use gossip_programs::link::Link;
use gossip_testkit::calls::NodeAddress;
use gossip_testkit::record::coverage::Coverage;
use gossip_testkit::record::events::Events;
use gossip_testkit::record::finding::{Finding, LoadCheck};
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::rng::Stream;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::guards::Guards;

/// The state shared by all parts of the side load.
#[derive(Clone, Debug)]
pub struct Context {
    /// The client that half of the workload's workers also use.
    pub client: Client,
    /// The nodes.
    pub nodes: Vec<NodeAddress>,
    /// The credentials for further clients.
    pub tls: Option<Tls>,
    /// The folder of the certificates, with TLS.
    pub certs: Option<PathBuf>,
    /// The recorder of the test history.
    pub recorder: Recorder,
    /// The counters of rare events.
    pub events: Events,
    /// The counts of the contract's coverage table.
    pub coverage: Coverage,
    /// The run's seed.
    pub seed: u64,
    /// The bytes per second of the narrowest links, if the schedule narrows them.
    pub link_rate: Option<u64>,
    /// Whether to send forwarded writes during the faults, which a fault point needs.
    pub forwards: bool,
    /// Becomes true when the load ends.
    pub load_ended: watch::Receiver<bool>,
}

impl Context {
    /// Opens a link to each node, whose faults affect no other part of the load.
    async fn open_links(&self) -> anyhow::Result<Vec<Link>> {
        let mut links = Vec::new();
        for node in &self.nodes {
            links.push(Link::open(&node.address).await?);
        }
        Ok(links)
    }
}

/// Incorrect results from the service or the client. Clones share the list.
#[derive(Clone, Debug, Default)]
struct Violations(Arc<Mutex<Vec<Finding>>>);

impl Violations {
    /// A bug may affect every call, so only the first few violations of each check are kept.
    const KEPT: usize = 5;

    fn add(&self, check: LoadCheck, message: String) {
        self.extend(Some(Finding::of(check, message)));
    }

    fn extend(&self, violation: Option<Finding>) {
        let Some(violation) = violation else { return };
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.iter().filter(|kept| kept.check == violation.check).count() < Self::KEPT {
            all.push(violation);
        }
    }

    fn take(&self) -> Vec<Finding> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The running tasks.
#[derive(Debug)]
pub struct SideLoad {
    tasks: JoinSet<anyhow::Result<()>>,
    context: Context,
    guards: Guards,
    lists_pages: bool,
    violations: Violations,
}

impl SideLoad {
    /// Starts all parts. They stop when the load ends.
    pub fn start(context: &Context) -> Self {
        let violations = Violations::default();
        let guards = Guards::new(context.clone(), violations.clone());

        let load_ended = || context.load_ended.clone();
        let mut tasks = JoinSet::new();
        for number in 0..guards::WORKERS {
            tasks.spawn(until_load_ends(load_ended(), guards.clone().work(number)));
        }
        tasks.spawn(until_load_ends(load_ended(), backups::run(context.clone(), violations.clone())));
        tasks.spawn(until_load_ends(load_ended(), overtaking::run(context.clone(), violations.clone())));
        for kind in waits::Kind::ALL {
            tasks.spawn(until_load_ends(load_ended(), waits::run(context.clone(), kind, violations.clone())));
        }
        if let Some(rate) = context.link_rate {
            tasks.spawn(until_load_ends(load_ended(), large_writes::run(context.clone(), rate, violations.clone())));
        }
        if context.forwards {
            tasks.spawn(until_load_ends(load_ended(), forwarded::run(context.clone(), violations.clone())));
        }

        // The large run would raise the bound on the stored data in every quiet phase.
        let lists_pages = Stream::new(context.seed, "pages").chance(50);
        SideLoad { tasks, context: context.clone(), guards, lists_pages, violations }
    }

    /// Waits for the tasks, and runs the final checks with `client` if the cluster is available.
    /// Returns the violations and the harness errors.
    pub async fn finish(self, client: Option<&Client>) -> (Vec<Finding>, Vec<String>) {
        let mut errors = join_all(self.tasks).await;
        if let Some(client) = client {
            errors.extend(self.guards.check_runs(client).await.err());
            errors.extend(forwarded::check_recovery(&self.context, &self.violations).await.err());
            if self.lists_pages {
                errors.extend(pages::check(client, &self.violations).await.err().map(Into::into));
            }
        }
        (self.violations.take(), errors.iter().map(|error| format!("the side load: {error:#}")).collect())
    }
}

/// Waits for the tasks, and returns their errors and panics.
async fn join_all(mut tasks: JoinSet<anyhow::Result<()>>) -> Vec<anyhow::Error> {
    let mut errors = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        errors.extend(ended.unwrap_or_else(|panic| Err(panic.into())).err());
    }
    errors
}

async fn until_load_ends(
    mut load_ended: watch::Receiver<bool>,
    task: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    tokio::select! {
        biased;
        _ = load_ended.wait_for(|ended| *ended) => Ok(()),
        result = task => result,
    }
}

/// The pause after a failed call.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Releases a lease that does not exist: a write that changes nothing.
async fn release_nothing(client: &Client, run: &str) -> Result<(), Error> {
    let lease = LeaseRef { shard: "absent".into(), worker: "probe".into(), fence: 1 };
    client.release(client.op_id(), run, &lease).await
}

/// Creates and starts a run unless that was done before. Returns its status.
/// Several callers may race, and all but one then fail.
async fn ensure_run(client: &Client, run: &str, shards: Vec<ShardSpec>) -> Result<RunStatus, Error> {
    let status = match client.get_run(run, Consistency::Linearizable).await {
        Err(error) if error.kind() == Reason::RunNotFound => {
            client.create_run(client.op_id(), run, Vec::new()).await?.status
        }
        read => read?.value.status,
    };
    if status != RunStatus::Open {
        return Ok(status);
    }
    Ok(client.register_shards(client.op_id(), run, shards, true).await?.status)
}
