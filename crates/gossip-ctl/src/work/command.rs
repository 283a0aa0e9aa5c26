//! One run of the command, on one shard: the side that talks to the cluster.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as StdStream;
use std::time::{Duration, Instant};

use gossip_client::clock::Moment;
use gossip_client::{Client, Cursor, LeaseGuard, Lost};
use gossip_common::logs;
use gossip_common::signals::is_ignored;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::messages::{News, Order, incoming, send};
use super::supervisor::Deadline;
use super::{environment, supervisor};

/// What became of the command.
#[derive(Debug)]
pub(super) enum Ended {
    /// By itself.
    With {
        code: Option<i32>,
        reason: String,
    },
    /// Because the lease may be lost, or the supervisor was killed: another worker will continue.
    Left,
    /// This process received a signal.
    Stopped(Signal),
    NotStarted(String),
}

/// How long a command may take to stop after a signal that was passed on.
const GRACE: Duration = Duration::from_secs(10);

/// How often a changed lease deadline is sent to the supervisor.
const DEADLINE_UPDATE: Duration = Duration::from_millis(100);

/// Runs the command under this lease. The command gets a stop signal `notice` before the lease may be lost.
pub(super) async fn run(
    guard: &LeaseGuard,
    notice: Duration,
    client: &Client,
    command: &[OsString],
    signals: &mut Signals,
) -> io::Result<Ended> {
    let (ours, theirs) = StdStream::pair()?;
    ours.set_nonblocking(true)?;
    let (reader, mut writer) = UnixStream::from_std(ours)?.into_split();
    let mut supervisor = start(guard, notice, client, command, theirs.into())?;
    let mut news = incoming(reader);

    let (processed, to_save) = watch::channel(None);
    let conversation = async move {
        let mut lease = Lease { guard, notice, until: None, is_taken: false };
        let mut stopped: Option<(Signal, Instant)> = None;
        let mut group = None;
        let mut deadline_updates = interval(DEADLINE_UPDATE);
        deadline_updates.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                message = news.next::<News>() => match message {
                    Some(News::Started(number)) => group = Some(Pid::from_raw(number)),
                    Some(News::Checkpoint(key)) => {
                        processed.send_replace(Some(key));
                    }
                    Some(News::Unreadable(line)) => warn(&format!(
                        "file descriptor 3: expected `checkpoint KEY`, got {line:?}"
                    )),
                    Some(News::NotStarted(why)) => return Ended::NotStarted(why),
                    Some(News::Ended { code, reason, expired }) => return match stopped {
                        // Many programs exit with 0 on a signal, even if their work is unfinished.
                        Some((signal, _)) => Ended::Stopped(signal),
                        None if expired => Ended::Left,
                        None => Ended::With { code, reason },
                    },
                    // The supervisor was killed, so the kernel has killed the command too.
                    None => return match group {
                        Some(group) => {
                            let _ = killpg(group, Signal::SIGKILL);
                            Ended::Left
                        }
                        None => Ended::NotStarted("the supervisor did not start".into()),
                    },
                },
                signal = signals.next() => {
                    stopped.get_or_insert((signal, Instant::now()));
                    send(&mut writer, &Order::Signal(signal as i32)).await;
                }
                _ = deadline_updates.tick() => {
                    let overdue = stopped.is_some_and(|(_, since)| since.elapsed() > GRACE);
                    let until = if overdue { Some(client.now()) } else { lease.news(client) };
                    if let Some(until) = until {
                        send(&mut writer, &Order::Until(until.as_nanos())).await;
                    }
                }
            }
        }
    };
    let (ended, ()) = tokio::join!(conversation, save(guard, client, to_save));
    supervisor.wait().await?;
    Ok(ended)
}

fn start(
    guard: &LeaseGuard,
    notice: Duration,
    client: &Client,
    command: &[OsString],
    theirs: OwnedFd,
) -> io::Result<Child> {
    // By this path it is the same build, even if the file was replaced or removed meanwhile.
    let mut supervisor = Command::new("/proc/self/exe");
    let deadline = Deadline { until: guard.believed_until(), notice };
    supervisor.arg0(supervisor::NAME).arg(supervisor::WORD).args(deadline.words()).args(command);
    supervisor.stdin(theirs).process_group(0);
    for (name, value) in environment::of(guard) {
        match value {
            Some(value) => supervisor.env(name, value),
            None => supervisor.env_remove(name),
        };
    }
    // So that `gossipctl` in a script asks the same cluster.
    supervisor.env("GOSSIP_ENDPOINTS", client.endpoints().join(",")).env("GOSSIP_TENANT", &client.options().tenant);
    supervisor.spawn()
}

/// What the supervisor knows of the lease.
struct Lease<'a> {
    guard: &'a LeaseGuard,
    notice: Duration,
    until: Option<Moment>,
    is_taken: bool,
}

impl Lease<'_> {
    /// Until when it may be believed, if that has changed.
    fn news(&mut self, client: &Client) -> Option<Moment> {
        let until = match self.guard.check() {
            // Another worker may have the shard, or the run was ended: a moment to stop in, and no more.
            Err(Lost::Refused(_)) if !self.is_taken => {
                self.is_taken = true;
                client.now().after(self.notice)
            }
            Err(_) => return None,
            Ok(()) => self.guard.believed_until(),
        };
        (self.until.replace(until) != Some(until)).then_some(until)
    }
}

/// Saves the newest key each time that the last one is saved, and returns after the last of all.
async fn save(guard: &LeaseGuard, client: &Client, mut processed: watch::Receiver<Option<Vec<u8>>>) {
    while processed.changed().await.is_ok() {
        let key = processed.borrow_and_update().clone();
        if let Some(key) = key
            && let Err(error) = guard.checkpoint(client.op_id(), Cursor::at(key)).await
            && guard.check().is_ok()
        {
            warn(&format!("{}: a checkpoint was not saved: {error}", guard.lease().shard));
        }
    }
}

fn warn(text: &str) {
    // A reader that has gone or hangs is no reason to stop the work.
    logs::say(&format!("gossipctl: {text}"));
}

/// The signals that end this program, and are passed on.
#[derive(Debug)]
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(super) fn new() -> io::Result<Signals> {
        let all = [
            (Signal::SIGTERM, SignalKind::terminate()),
            (Signal::SIGINT, SignalKind::interrupt()),
            (Signal::SIGQUIT, SignalKind::quit()),
            (Signal::SIGHUP, SignalKind::hangup()),
        ];
        // `nohup` asks for the work to go on.
        let heard = all.into_iter().filter(|(signal, _)| *signal != Signal::SIGHUP || !is_ignored(*signal as i32));
        heard.map(|(signal, kind)| Ok((signal, unix::signal(kind)?))).collect::<io::Result<_>>().map(Signals)
    }

    /// The next one. Cancel-safe.
    pub(super) async fn next(&mut self) -> Signal {
        std::future::poll_fn(|cx| {
            let came =
                self.0.iter_mut().find_map(|(signal, stream)| stream.poll_recv(cx).is_ready().then_some(*signal));
            came.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
        })
        .await
    }
}
