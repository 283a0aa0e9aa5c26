//! The signals that end a run.

use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use super::CRASH;

/// Signals within this interval count as one, because `timeout` and some shells send the same signal twice.
const SAME: Duration = Duration::from_millis(300);

/// Returns a flag that becomes true at the first Ctrl-C or SIGTERM, or when the terminal is closed.
/// A second Ctrl-C or SIGTERM ends the process at once.
pub(super) fn stop_signal() -> anyhow::Result<watch::Receiver<bool>> {
    let (stop, stopped) = watch::channel(false);
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let is_under_nohup = gossip_common::signals::is_ignored(SignalKind::hangup().as_raw_value());
    let mut hangup = if is_under_nohup { None } else { Some(signal(SignalKind::hangup())?) };
    tokio::spawn(async move {
        let mut first: Option<Instant> = None;
        loop {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                () = hung_up(&mut hangup) => {
                    // A closed terminal can cause two SIGHUPs, from the kernel and the shell, so a repeat does not
                    // force an exit.
                    stop.send_replace(true);
                    continue;
                }
            }
            stop.send_replace(true);
            if first.get_or_insert_with(Instant::now).elapsed() > SAME {
                // The watchdog kills the nodes.
                std::process::exit(i32::from(CRASH));
            }
        }
    });
    Ok(stopped)
}

async fn hung_up(hangup: &mut Option<Signal>) {
    match hangup {
        Some(hangup) => drop(hangup.recv().await),
        None => std::future::pending().await,
    }
}
