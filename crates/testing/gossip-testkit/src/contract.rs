//! The contract load. It runs beside every workload,
//! and calls every RPC with values at the boundaries of the limits and of the current state.
//!
//! It makes one call at a time, in tenants of its own, so the checker's model predicts every response exactly.
//! After a call with an unknown outcome it abandons that tenant.
//! It uses gRPC directly, because a client would repeat calls and reject bad input.

mod draw;
mod nodes;
mod novelty;
mod reads;
mod rights;
mod send;
mod tenant;
mod values;
mod views;
mod wire;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use gossip_check::guarantees::Invariant;
use gossip_check::judge::{Checker, Validity};
use gossip_proto::v1;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::novelty::Novelty;
use self::tenant::Tenant;
pub use self::tenant::difference;
use self::wire::{Failed, Wire};
use crate::calls::NodeAddress;
use crate::record::coverage::Coverage;
use crate::record::result::Check;
use crate::rng::Stream;

/// The start of the names of this load's tenants.
pub const TENANTS: &str = "contract-";

/// The cluster level that has all RPCs.
const LEVEL: u32 = 3;
/// The pause before each call.
const INTERVAL: Duration = Duration::from_millis(15);
/// The load alternates between two tenants after this many calls.
/// A fault then ends at most one, and the other shows what survived.
const TURN: u64 = 100;

/// The configuration of the load.
#[derive(Debug)]
pub struct Settings {
    /// The nodes.
    pub nodes: Vec<NodeAddress>,
    /// The folder of the certificates, with TLS.
    pub certs: Option<PathBuf>,
    /// The run's seed.
    pub seed: u64,
    /// The run's counts.
    pub coverage: Coverage,
    /// Becomes true when the load ends.
    pub over: watch::Receiver<bool>,
}

/// The running load.
#[derive(Debug)]
pub struct Contract {
    /// Returns the first wrong response.
    task: JoinHandle<Option<Checker>>,
    wire: Wire,
}

impl Contract {
    /// Starts the load. It stops at the first wrong response, after which the model is of no use.
    ///
    /// # Errors
    /// The certificates cannot be read.
    pub fn start(Settings { nodes, certs, seed, coverage, mut over }: Settings) -> Result<Self> {
        let wire = Wire::new(nodes, rights::callers(certs.as_deref())?, coverage);
        let mut own = wire.clone();
        let task = tokio::spawn(async move {
            let mut unexplained = None;
            let load = async {
                let level = until_level(&mut own).await;
                tokio::select! {
                    wrong = in_tenants(own.clone(), Stream::new(seed, "contract"), level, &mut unexplained) => wrong,
                    wrong = nodes::run(own, Stream::new(seed, "contract-nodes")) => failure(None, wrong),
                }
            };
            tokio::select! {
                wrong = load => Some(wrong),
                _ = over.wait_for(|over| *over) => unexplained,
            }
        });
        Ok(Contract { task, wire })
    }

    /// Waits for the load. `None` if it checked nothing, as in most of an upgrade.
    pub async fn finish(self) -> Option<Checker> {
        let (verdict, detail) = match self.task.await {
            Ok(Some(wrong)) => return Some(wrong),
            Ok(None) if self.wire.checked() == 0 => return None,
            Ok(None) => (Validity::True, format!("{} responses", self.wire.checked())),
            Err(panic) => (Validity::Unknown, panic.to_string()),
        };
        Some(Checker::new(Check::Contract.id(), verdict, detail))
    }
}

fn failure(guarantee: Option<Invariant>, detail: String) -> Checker {
    Checker { guarantee, ..Checker::new(Check::Contract.id(), Validity::False, detail) }
}

/// Returns the cluster level, once it is at least [`LEVEL`].
async fn until_level(wire: &mut Wire) -> u32 {
    loop {
        // Until then, this fails with LEVEL_TOO_LOW.
        let (tenant, op_id) = (format!("{TENANTS}level"), "0".repeat(32));
        let request = v1::SetRunRetentionRequest { tenant, run: "absent".into(), op_id, retention_ms: None };
        let outcome = wire.call::<v1::RunResponse>(wire.leader(), "RunService/SetRunRetention", &request).await;
        let entry = if let Err(Failed::Rejected(error)) = &outcome { tenant::place(error) } else { None };
        let status = wire.call::<v1::StatusResponse>(wire.leader(), "ClusterService/Status", &()).await;
        // A node that has not applied that entry may report an earlier level.
        if let (Some((index, _)), Ok(status)) = (entry, status)
            && status.applied_index >= index
            && status.level >= LEVEL
        {
            return status.level;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns the first wrong response. `unexplained` holds it while an upgrade may explain it, in case the load ends.
async fn in_tenants(mut wire: Wire, mut rng: Stream, mut level: u32, unexplained: &mut Option<Checker>) -> Checker {
    let mut tenants = [Tenant::new(1), Tenant::new(2)];
    let mut numbers = 3..;
    let mut abandoned = Vec::new();
    let mut novelty = Novelty::default();
    let mut step = 0;

    loop {
        sleep(INTERVAL).await;
        step += 1;
        let tenant = &mut tenants[(step / TURN % 2) as usize];
        tenant.model.set_level(level);
        wire.choose_caller(&mut rng);

        let outcome = if rng.chance(25) {
            tenant.read(&mut wire, &mut rng).await
        } else {
            let request = novelty.draw(tenant, &mut rng);
            tenant.mutate(&mut wire, &mut rng, request).await.map(drop)
        };

        // Level 4 changes sizes, and no response says at which entry an upgrade reached it.
        if let (Err(Failed::Wrong(guarantee, problem)), LEVEL) = (&outcome, level) {
            *unexplained = Some(failure(*guarantee, format!("in tenant {}, {problem}", tenant.name)));
            wire.use_operator();
            level = until_level(&mut wire).await;
            if level > LEVEL {
                *unexplained = None;
                for (tenant, number) in tenants.iter_mut().zip(&mut numbers) {
                    abandoned.extend(std::mem::replace(tenant, Tenant::new(number)).cleanup(&mut rng));
                }
                continue;
            }
        }

        match outcome {
            Err(Failed::Wrong(guarantee, problem)) => {
                return failure(guarantee, format!("in tenant {}, {problem}", tenant.name));
            }
            Err(Failed::Unknown) => {
                let next = Tenant::new(numbers.next().unwrap_or_default());
                abandoned.extend(std::mem::replace(tenant, next).cleanup(&mut rng));
            }
            Err(Failed::NotServed | Failed::Rejected(_)) => {}
            // The leader serves, so it can take a request that keeps the cluster's state small.
            Ok(()) => {
                if let Some(request) = abandoned.pop() {
                    wire.use_operator();
                    let _ = send::send(&mut wire, &request, false).await;
                }
            }
        }
    }
}
