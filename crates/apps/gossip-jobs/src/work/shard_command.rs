//! Runs the command once on a shard, and saves its checkpoints.

use std::future::pending;
use std::io;
use std::pin::pin;

use futures::FutureExt;
use gossip_client::{Cursor, LeaseGuard};
use gossip_common::job::Cause;
use gossip_ctl::parse::readable_key;
use tokio::sync::watch;

use super::control::{Control, Interruption};
use super::messages::{Event, Exit, Invocation, Request};
use super::process_tree::Role;
use super::supervisor::{Supervisor, adopt_daemons};
use super::worker::{Worker, warn};
use super::{environment, shard_supervisor};

/// The cursor token that marks a cursor as unsafe to resume from. The command does not process its keys in byte order,
/// so keys before the cursor may be unprocessed.
const UNORDERED: &[u8] = b"gossipctl:unordered";

#[derive(Debug)]
pub(super) enum Ended {
    Exited {
        cause: Cause,
        last_line: Option<String>,
    },
    /// The lease may be lost, or the supervisor was killed.
    Abandoned,
    /// The command was stopped, or must run again. The lease can be released.
    Stopped,
    NotStarted(String),
}

/// Runs the command. Returns how it ended, and whether the cursor moved.
pub(super) async fn run(worker: &Worker, guard: &LeaseGuard, slot: u16) -> io::Result<(Ended, bool)> {
    let granted = guard.grant().cursor.as_ref();
    let is_unordered = granted.is_some_and(|cursor| cursor.token == UNORDERED);
    let resumed = granted.filter(|_| !is_unordered).map(|cursor| &cursor.key[..]);
    let mut variables = environment::of_shard(guard, resumed.unwrap_or_default());
    variables.push(environment::of_slot(slot));
    let invocation = Invocation { command: worker.args.command.clone(), variables };

    let (to_save, unsaved) = watch::channel(None);
    let mut checkpoints = Checkpoints { guard, last: granted.map(|cursor| cursor.key.clone()), is_unordered, to_save };
    let run = async move {
        let on_checkpoint = |key| checkpoints.push(key);
        let ended = match supervise(worker, guard, &invocation, Role::Task, pending(), on_checkpoint, drop).await? {
            // The command had resumed from a cursor that may have skipped keys.
            Ended::Exited { cause: Cause::ExitCode(0), .. } if checkpoints.is_unordered && resumed.is_some() => {
                Ended::Stopped
            }
            ended => ended,
        };
        let has_moved = !checkpoints.is_unordered && checkpoints.last.as_deref() != resumed;
        drop(checkpoints);
        Ok((ended, has_moved))
    };
    tokio::join!(run, save(worker, guard, unsaved)).0
}

/// Runs a command until it and its descendants have exited. It gets SIGTERM when `stop` resolves.
pub(super) async fn supervise(
    worker: &Worker,
    guard: &LeaseGuard,
    invocation: &Invocation,
    role: Role,
    stop: impl Future<Output = ()>,
    mut on_checkpoint: impl FnMut(Vec<u8>),
    on_delay: impl Fn(String),
) -> io::Result<Ended> {
    let mut control = Control::new(worker, guard);
    let mut supervisor = Supervisor::start(&worker.client, shard_supervisor::SUPERVISE, worker.policy(role), |_| {})?;
    let mut running = Running { guard, has_ended: false };
    supervisor.requests.send(&Request::Run(invocation.clone(), control.deadline())).await;

    let mut stop = pin!(stop.fuse());
    let ended = loop {
        tokio::select! {
            request = control.next() => supervisor.requests.send(&request).await,
            () = &mut stop => if let Some(request) = control.stop() {
                supervisor.requests.send(&request).await;
            },
            event = supervisor.events.next::<Event>() => match event {
                Some(Event::Checkpoint(key)) => {
                    control.note_progress();
                    on_checkpoint(key);
                }
                Some(Event::Unreadable(line)) => warn(&format!(
                    "file descriptor 3: expected `checkpoint KEY`, got {line:?}. Nothing was saved; a line must be below 16 KiB"
                )),
                Some(Event::NotStarted { message, is_permanent: true }) => break Ok(Ended::NotStarted(message)),
                Some(Event::NotStarted { message, .. }) => break Err(io::Error::other(message)),
                Some(Event::Notice(text)) => worker.notice(&guard.lease().shard, &text),
                Some(Event::Delayed(reason)) => on_delay(reason),
                Some(Event::Ended { exit: Exit { cause, expired, daemons }, last_line }) => {
                    adopt_daemons(&daemons);
                    break Ok(match control.interruption() {
                        Some(Interruption::Signal) => Ended::Stopped,
                        Some(Interruption::Stalled) => Ended::Exited { cause: Cause::Stalled, last_line },
                        None if expired => Ended::Abandoned,
                        None => Ended::Exited { cause, last_line },
                    });
                }
                Some(Event::Answer(_) | Event::Unread(_)) | None => break Ok(Ended::Abandoned),
            },
        }
    };

    supervisor.finish().await?;
    running.end();
    ended
}

/// Prevents the release of a lease if its supervision is cancelled, because a process may still be running then.
struct Running<'a> {
    guard: &'a LeaseGuard,
    has_ended: bool,
}

impl Running<'_> {
    fn end(&mut self) {
        self.has_ended = true;
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.guard.leave_to_expire();
        }
    }
}

/// Checks the order of a command's checkpoints before they are coalesced.
struct Checkpoints<'a> {
    guard: &'a LeaseGuard,
    last: Option<Vec<u8>>,
    is_unordered: bool,
    to_save: watch::Sender<Option<Cursor>>,
}

impl Checkpoints<'_> {
    fn push(&mut self, key: Vec<u8>) {
        let range = self.guard.range();
        let problem = match &self.last {
            _ if self.is_unordered => return,
            _ if key < range.start || (!range.end.is_empty() && key >= range.end) => "CURSOR_OUT_OF_RANGE",
            Some(last) if key < *last => "CURSOR_REGRESSION",
            _ => {
                self.to_save.send_replace(Some(Cursor::at(key.clone())));
                self.last = Some(key);
                return;
            }
        };
        warn(&format!(
            "{}: checkpoint {} was not saved: {problem}. Keys are compared as bytes, not as numbers. To avoid skipping keys, \
             an interrupted command will now restart at the beginning of this shard",
            self.guard.lease().shard,
            readable_key(&key),
        ));
        self.is_unordered = true;
        self.to_save.send_replace(self.last.clone().map(|key| Cursor { key, token: UNORDERED.to_vec() }));
    }
}

/// Saves the latest cursor, with one request in flight at a time. Returns after the final cursor.
async fn save(worker: &Worker, guard: &LeaseGuard, mut unsaved: watch::Receiver<Option<Cursor>>) {
    while unsaved.changed().await.is_ok() {
        let Some(cursor) = unsaved.borrow_and_update().clone() else { continue };
        if let Err(error) = worker.checkpoint(guard, cursor).await {
            warn(&format!("{}: a checkpoint was not saved: {error}", guard.lease().shard));
        }
    }
}
