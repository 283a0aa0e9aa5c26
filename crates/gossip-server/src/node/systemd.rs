//! Tells systemd that the node has started, so that `systemctl start` fails for a node that exits before then.
//!
//! A node has started once it is ready, or has waited [`PEER_WAIT`] for other nodes. The time that it needs to load its
//! data does not count, because loading can still fail.

use std::pin::pin;
use std::time::Duration;

use sd_notify::NotifyState;

/// Long enough for running peers to reject this node. The wait needs a limit, because an operator may start the next
/// founder, or replace this node, only after `systemctl start` has returned.
const PEER_WAIT: Duration = Duration::from_secs(5);

/// Runs a phase in which the node depends on its peers. If it is still running when `ready` completes or after
/// [`PEER_WAIT`], the start is reported.
pub(super) async fn report_start_during<T>(phase: impl Future<Output = T>, ready: impl Future<Output = ()>) -> T {
    if std::env::var_os("NOTIFY_SOCKET").is_none_or(|socket| socket.is_empty()) {
        return phase.await;
    }

    let mut phase = pin!(phase);
    // In this block, the timer starts only after the first step of the phase, which may read from a slow disk.
    let started = async { tokio::time::timeout(PEER_WAIT, ready).await };
    tokio::select! {
        biased;
        outcome = &mut phase => return outcome,
        _ = started => {}
    }

    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot report the start to the service manager at NOTIFY_SOCKET");
    }
    phase.await
}
