//! `gossipctl lock --until-eof`: holds a lock for the program that has started `gossipctl`.

use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use gossip_client::LeaseGuard;
use gossip_ctl::failure::Failure;
use tokio::sync::oneshot;
use tokio::time::interval;

use super::{lost, stop_signal};
use crate::args::Lock;
use crate::work::control::CHECK_INTERVAL;
use crate::work::signals::Signals;
use crate::work::worker;

/// Prints the fence, and returns when stdin has ended.
pub(super) async fn hold(args: &Lock, guard: &LeaseGuard, signals: &mut Signals) -> Result<(), Failure> {
    let broken = |error: io::Error| Failure::Internal(format!("cannot hold the lock until the end of stdin: {error}"));
    let mut input = read_to_end().map_err(broken)?;
    let deadlines = args.print_deadlines.then(start_printer).transpose().map_err(broken)?;
    writeln!(io::stdout(), "{}", guard.fence()).map_err(broken)?;
    let mut printed = 0;
    let mut ticks = interval(CHECK_INTERVAL);
    let failure = loop {
        tokio::select! {
            ended = &mut input => match ended {
                Ok(Err(error)) if error.kind() != io::ErrorKind::ConnectionReset => break broken(error),
                _ => return guard.check().map_err(|why| lost(args, &why)),
            },
            why = guard.lost() => break lost(args, &why),
            signal = stop_signal(signals) => break Failure::interrupted_by(signal),
            _ = ticks.tick(), if deadlines.is_some() => {
                let deadline = guard.believed_until().before(worker::notice(args.lease)).as_nanos();
                if deadline != printed && deadlines.as_ref().is_some_and(|printer| printer.try_send(deadline).is_ok()) {
                    printed = deadline;
                }
            }
        }
    };
    // The program still relies on the lock, and needs the rest of the lease to stop.
    if !io::stdin().is_terminal() {
        guard.leave_to_expire();
    }
    Err(failure)
}

/// Discards stdin in a thread that does not delay the exit.
fn read_to_end() -> io::Result<oneshot::Receiver<io::Result<u64>>> {
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new().spawn(move || sender.send(io::copy(&mut io::stdin(), &mut io::sink())))?;
    Ok(receiver)
}

/// Prints numbers in a thread, so that a full pipe does not stop the renewals.
fn start_printer() -> io::Result<SyncSender<u64>> {
    let (sender, numbers) = sync_channel(1);
    thread::Builder::new().spawn(move || numbers.iter().try_for_each(|number| writeln!(io::stdout(), "{number}")))?;
    Ok(sender)
}
