//! Address changes. Each node advertises its address when it connects, and the leader records a new one in the log.

use std::time::{Duration, Instant};

use gossip_core::consensus::{Change, Member, Role};

use crate::config::Settings;
use crate::driver::{Handle, StatusPage};
use crate::transport::{Addresses, Local, node_id_at};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// After this long without a leader, a node suspects that its advertised address is wrong.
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
pub(crate) async fn keep(core: Handle, local: Local, addresses: Addresses) {
    let mut ticker = tokio::time::interval(POLL_INTERVAL);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut last_leader = Instant::now();
    let mut checked = None::<Instant>;

    loop {
        ticker.tick().await;
        let Some(page) = core.status().await else { return };

        if page.status.leader.is_some() {
            last_leader = Instant::now();
        }
        let leads = page.status.role == Role::Leader;
        let is_leaderless = last_leader.elapsed() >= LEADERLESS_TIMEOUT;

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
