//! Address changes. Each node advertises its address when it connects, and the leader records a new one in the log.

use std::time::{Duration, Instant};

use gossip_core::consensus::{Change, Member, Role};

use crate::config::Settings;
use crate::driver::{Handle, StatusPage};
use crate::transport::{Addresses, Local, node_id_at};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// After this long without a leader, a node suspects that addresses have changed.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// The addresses from the flags that may differ from the ones in the log.
/// `moved` indicates whether `--peers` has changed.
pub(crate) fn addresses(settings: &Settings, founders: &[Member], moved: bool) -> Addresses {
    let own = (settings.advertised || moved).then_some(&settings.address[..]);
    Addresses::new(&settings.detours, own, if moved { founders } else { &[] })
}

/// How often a node tries to reach itself at its advertised address.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Keeps the recorded addresses up to date until the node stops.
pub(crate) async fn keep(settings: Settings, core: Handle, local: Local, addresses: Addresses) {
    let mut ticker = tokio::time::interval(POLL_INTERVAL);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut last_leader = Instant::now();
    let mut checked = None::<Instant>;

    loop {
        ticker.tick().await;
        let Some(page) = core.status().await else { return };

        let seeds = &settings.cluster.seeds;
        if page.status.leader.is_some() && (seeds.is_empty() || reaches_leader(&page, &local, &addresses).await) {
            last_leader = Instant::now();
        }
        let leads = page.status.role == Role::Leader;
        let is_leaderless = last_leader.elapsed() >= LEADERLESS_TIMEOUT;

        if is_leaderless && !seeds.is_empty() {
            advertise_if_moved(&page, &settings, &local, &addresses).await;
            find(seeds, &local, &addresses).await;
        }

        // No peer verifies the leader's address. A node without a leader may have advertised a wrong address.
        if (leads || is_leaderless)
            && let Some(own) = addresses.own().filter(|own| addresses.advertised_by(local.id).as_ref() != Some(own))
            && checked.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
        {
            checked = Some(Instant::now());
            check_own(&own, &local, &addresses).await;
        }

        if leads {
            record_next_move(&page, &core, &addresses).await;
        }
    }
}

/// Starts to advertise this node's configured address, unless the node responds at its recorded one.
async fn advertise_if_moved(page: &StatusPage, settings: &Settings, local: &Local, addresses: &Addresses) {
    let known = page.members.nodes.iter().find(|member| member.id == local.id);
    let is_there = match known {
        Some(member) => node_id_at(&member.address, local).await == Ok(local.id),
        None => false,
    };
    if !is_there && addresses.own().is_none() {
        addresses.declare(&settings.address);
    }
}

/// Records the address of the first member that advertises a new one.
async fn record_next_move(page: &StatusPage, core: &Handle, addresses: &Addresses) {
    let moved = page.members.nodes.iter().find_map(|member| {
        let address = addresses.advertised_by(member.id).filter(|address| **address != member.address)?;
        Some((member, address))
    });
    let Some((member, address)) = moved else { return };

    let change = Change::MoveNode { node: member.id, address: address.to_string() };
    match core.change(change).await {
        Ok(_) => {
            tracing::info!(
                node = member.name,
                %address,
                before = member.address,
                "recorded a node's new address"
            )
        }
        // Another change is in progress, or leadership was lost.
        Err(failure) => {
            tracing::debug!(
                node = member.name,
                %failure,
                "cannot record a node's new address yet"
            )
        }
    }
}

/// A node may hear from a leader whose new address it does not know, and then cannot respond.
async fn reaches_leader(page: &StatusPage, local: &Local, addresses: &Addresses) -> bool {
    if page.status.ready || page.status.role == Role::Leader {
        return true;
    }
    match page.members.nodes.iter().find(|member| Some(member.id) == page.status.leader) {
        Some(leader) => node_id_at(&addresses.of(leader), local).await == Ok(leader.id),
        // A new node has no member list until its first snapshot.
        None => true,
    }
}

/// Looks for members at the `--join` addresses. Only an address that a member advertises itself is recorded in the log.
async fn find(seeds: &[String], local: &Local, addresses: &Addresses) {
    for seed in seeds {
        match node_id_at(seed, local).await {
            Ok(node) if node != local.id => addresses.hint(node, seed),
            Ok(_) => {}
            Err(problem) => {
                tracing::debug!(%seed, %problem, "--join: no node of this cluster at this address")
            }
        }
    }
}

async fn check_own(own: &str, local: &Local, addresses: &Addresses) {
    match node_id_at(own, local).await {
        Ok(node) if node == local.id => addresses.found(node, own),
        Ok(node) => {
            tracing::warn!(address = own, there = node, "--advertise: another node already uses this address")
        }
        Err(problem) => {
            tracing::warn!(
                address = own,
                %problem,
                "--advertise: this node is unreachable at its advertised address"
            )
        }
    }
}
