//! A founder without data needs a witness before it founds a cluster, because it may have lost its disk instead.
//!
//! Several founders are each other's witnesses: see [`super::join`]. The witness of a lone founder is the operator, with
//! `gossipctl init`. Meanwhile the founder tries to join, in case the operator has replaced it.

use std::time::Duration;

use futures::future::join_all;
use gossip_common::condition::NEEDS_INIT;
use gossip_common::data_folder::holds_data;
use gossip_core::mutants::Mutant;
use tokio::time::{Instant, sleep, sleep_until};

use super::join::{
    Bootstrap, FIRST_GREETING_RETRY, JOIN_RETRY, MAX_GREETING_RETRY, WARN_AFTER, clear_unused_folder, request_join,
};
use crate::config::Settings;
use crate::log_throttle::LogThrottle;
use crate::server::{InitRequest, Startup};
use crate::store::check_usable;
use crate::system::exit::Exit;
use crate::system::os;
use crate::transport::{Addresses, SLOWEST_RETRY, status_at};

/// Within this time, every running member that can reach this node's address greets it.
const GREETING_PERIOD: Duration = SLOWEST_RETRY.saturating_add(Duration::from_millis(250));

/// For this long after its last greeting, a node is taken to be running.
const GREETING_LIFETIME: Duration = Duration::from_secs(3);

/// Returns `bootstrap` once the node may use it, or a new identity if the node has joined in place of its earlier self.
/// The node must be listening.
pub(crate) async fn wait(settings: &Settings, bootstrap: Bootstrap, startup: &Startup) -> Result<Bootstrap, Exit> {
    let needs_no_witness = settings.is_dev || settings.planted.is(Mutant::LoneFounderStartsAgain);
    if !bootstrap.is_new_founder() || needs_no_witness {
        return Ok(bootstrap);
    }

    let witness = async {
        if bootstrap.members.len() == 1 {
            // A wrong `--data` must fail the start, and not a later `gossipctl init`.
            check_usable(os::folder(&settings.data))?;
            operator(settings, startup).await;
            return Ok(());
        }
        other_founders(settings, &bootstrap).await;
        check_overridden_folder(settings).map_err(Exit::Config)
    };
    tokio::select! {
        biased;
        outcome = witness => outcome?,
        joined = replacement(settings) => return clear_unused_folder(settings).map(|()| joined),
    }
    Ok(bootstrap)
}

/// Returns once a cluster admits this node.
async fn replacement(settings: &Settings) -> Bootstrap {
    let mut throttle = LogThrottle::default();
    loop {
        for seed in &settings.cluster.seeds {
            match request_join(settings, seed).await {
                Ok(joined) => return joined,
                Err(refusal) if refusal.is_from_cluster && throttle.is_new(seed, &refusal.problem) => {
                    tracing::info!(seed, problem = refusal.problem, "--join: this founder is not admitted");
                }
                Err(_) => {}
            }
        }
        sleep(JOIN_RETRY).await;
    }
}

/// With `--join`, returns once all other founders run. A founder that went on without them could no longer be replaced.
async fn other_founders(settings: &Settings, bootstrap: &Bootstrap) {
    if settings.cluster.seeds.is_empty() {
        return;
    }

    let addresses = Addresses::new(&settings.detours, None, &[]);
    let dialer = settings.auth.dialer();
    for founder in bootstrap.members.iter().filter(|founder| founder.name != settings.id) {
        let mut pause = FIRST_GREETING_RETRY;
        let mut next_warning = Instant::now() + WARN_AFTER;
        while let Err(problem) = status_at(&addresses.of(founder), &dialer).await {
            if Instant::now() >= next_warning {
                next_warning = Instant::now() + WARN_AFTER;
                tracing::warn!(
                    waiting_for = founder.name,
                    problem,
                    "waiting for the other founders: bootstrap requires all of them. If this node has lost its disk, \
                     run `gossipctl replace`"
                );
            }
            sleep(pause).await;
            pause = (pause * 2).min(MAX_GREETING_RETRY);
        }
    }
}

/// Returns once a call of `Init` was accepted.
async fn operator(settings: &Settings, startup: &Startup) {
    let mut requests = startup.await_init();
    let earliest = Instant::now() + GREETING_PERIOD;
    tracing::warn!("{} {NEEDS_INIT}", settings.id);

    while let Some(InitRequest { verdict }) = requests.recv().await {
        sleep_until(earliest).await;
        let outcome = check_is_new(settings, startup).await;
        let is_accepted = outcome.is_ok();
        // If the caller has given up, the command has failed, and must not take effect later.
        if verdict.send(outcome).is_ok() && is_accepted {
            return;
        }
    }
    unreachable!("the server keeps the queue open")
}

/// Fails if this lone founder can see that its cluster exists.
async fn check_is_new(settings: &Settings, startup: &Startup) -> Result<(), String> {
    check_overridden_folder(settings)?;

    let seeds = &settings.cluster.seeds;
    let responses = join_all(seeds.iter().map(|seed| request_join(settings, seed))).await;
    let mut responses = seeds.iter().zip(responses);
    let seed = responses.find(|(_, response)| response.as_ref().err().is_none_or(|refusal| refusal.is_from_cluster));
    let greeting = startup.last_greeting().filter(|(_, time)| time.elapsed() < GREETING_LIFETIME);

    let evidence = match (greeting, seed) {
        (Some((peer, _)), _) => format!("{peer} expects a member of its cluster at this address"),
        (None, Some((seed, _))) => format!("--join leads to a cluster at {seed}"),
        (None, None) => return Ok(()),
    };
    let name = &settings.id;
    Err(format!(
        "{name} founds no second cluster: {evidence}. If {name} has lost its disk, run `gossipctl replace {name}` and \
         start it with --join, or restore the cluster if it has no majority. For a new cluster, stop the old nodes first"
    ))
}

/// Refuses to found a cluster while the node's data may be in the folder of `GOSSIP_DATA`, which `--data` overrides.
fn check_overridden_folder(settings: &Settings) -> Result<(), String> {
    let Some(overridden) = &settings.overridden_data else { return Ok(()) };
    let finding = match holds_data(overridden) {
        Ok(false) => return Ok(()),
        Ok(true) => "holds a node's data".to_owned(),
        Err(error) => format!("may hold a node's data, but cannot be read: {error}"),
    };
    Err(format!(
        "--data: {} has no data, and overrides GOSSIP_DATA={}, which {finding}. Give that folder to --data, or unset \
         GOSSIP_DATA to found a new cluster",
        settings.data.display(),
        overridden.display()
    ))
}
