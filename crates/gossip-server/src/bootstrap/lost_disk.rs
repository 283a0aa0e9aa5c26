//! Tells a founder's first start from a lost disk, if the other founders cannot.
//!
//! They detect a lost disk only while one of them has its folder. But a cluster may have had a single founder, or have
//! replaced the others. So a founder without data also asks each `--join` address, and founds a cluster only if all of
//! them lead to founders. Its data may also have been moved, to a folder that `--data` overrides.

use std::time::{Duration, Instant};

use futures::future::join_all;
use gossip_common::condition::{JOIN_MISSING, NEEDS_JOIN};
use gossip_common::data_folder::holds_data;
use gossip_core::consensus::Member;
use gossip_core::mutants::Mutant;
use gossip_proto::v1;

use super::join::{Bootstrap, await_replacement};
use crate::config::{Settings, reachable, same_address};
use crate::driver::Handle;
use crate::gossip::GossipView;
use crate::log_throttle::LogThrottle;
use crate::system::exit::Exit;
use crate::transport::status_at;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Before this time, an address may belong to a founder that is just starting.
const WARN_AFTER: Duration = Duration::from_secs(2);

/// The `--join` addresses that are not those of founders. The founders are asked in any case.
fn other_seeds<'a>(settings: &'a Settings, founders: &[Member]) -> Vec<&'a str> {
    let listen = reachable(settings.listen).to_string();
    let known: Vec<&String> =
        founders.iter().map(|founder| &founder.address).chain([&settings.address, &listen]).collect();
    let is_other = |seed: &&str| !known.iter().any(|address| same_address(address, seed));
    settings.cluster.seeds.iter().map(String::as_str).filter(is_other).collect()
}

/// Returns `bootstrap` unless the node has lost its disk. It then waits until it is replaced, and returns its new
/// identity. The node must be listening, because an address may be another name for itself or for a waiting founder.
/// Fails if the node would found a cluster although its data may be in another folder.
pub(crate) async fn rule_out(settings: &Settings, bootstrap: Bootstrap) -> Result<Bootstrap, Exit> {
    if !bootstrap.is_new_founder() || settings.planted.is(Mutant::LoneFounderStartsAgain) {
        return Ok(bootstrap);
    }

    let founders = &bootstrap.members;
    let dialer = settings.auth.dialer();
    let started = Instant::now();
    let mut throttle = LogThrottle::default();
    let mut remaining = other_seeds(settings, founders);
    while !remaining.is_empty() {
        let responses = join_all(remaining.iter().map(|seed| status_at(seed, &dialer))).await;
        for (seed, response) in std::mem::take(&mut remaining).into_iter().zip(responses) {
            match response {
                Ok(status) if is_founder(&status, founders, &settings.id) => {}
                Ok(status) => {
                    let problem = format!("--join: {} at {seed} already belongs to a cluster", status.node);
                    return await_replacement(settings, &problem).await;
                }
                Err(problem) => {
                    remaining.push(seed);
                    if started.elapsed() >= WARN_AFTER && throttle.is_due(seed) {
                        tracing::warn!(
                            seed,
                            problem,
                            "this founder has no data, and cannot tell its first start from a lost disk: it serves nothing \
                             until this --join address responds. For a new cluster, start it once without that address"
                        );
                    }
                }
            }
        }
        if !remaining.is_empty() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    check_overridden_folder(settings)?;
    Ok(bootstrap)
}

/// Refuses to found a cluster while the node's data may be in the folder of `GOSSIP_DATA`, which `--data` overrides.
fn check_overridden_folder(settings: &Settings) -> Result<(), Exit> {
    let Some(overridden) = &settings.overridden_data else { return Ok(()) };
    let finding = match holds_data(overridden) {
        Ok(false) => return Ok(()),
        Ok(true) => "holds a node's data".to_owned(),
        Err(error) => format!("may hold a node's data, but cannot be read: {error}"),
    };
    Err(Exit::Config(format!(
        "--data: {} has no data, and overrides GOSSIP_DATA={}, which {finding}. Give that folder to --data, or unset \
         GOSSIP_DATA to found a new cluster",
        settings.data.display(),
        overridden.display()
    )))
}

/// Whether this is the status of a founder. One that is still asking, such as this node itself, has no id yet.
fn is_founder(status: &v1::StatusResponse, founders: &[Member], own_name: &str) -> bool {
    let founder = founders.iter().find(|founder| founder.name == status.node);
    founder.is_some_and(|founder| status.node_id == 0 || (status.node_id == founder.id && founder.name != own_name))
}

/// Warns if this node is the only founder, the cluster has other members, and `--join` names no other node.
pub(crate) async fn warn_if_unprotected(settings: Settings, core: Handle, gossip: GossipView) {
    let Some(founders) = settings.cluster.founders.as_ref().map(|founders| &founders.nodes) else { return };
    if founders.len() > 1 || !other_seeds(&settings, founders).is_empty() {
        return;
    }

    let mut members = core.members();
    loop {
        let has_grown = members.borrow_and_update().nodes.len() > 1;
        gossip.announce(JOIN_MISSING, has_grown.to_string());
        if has_grown {
            tracing::warn!("{} {NEEDS_JOIN}", settings.id);
        }
        if members.changed().await.is_err() {
            return;
        }
    }
}
