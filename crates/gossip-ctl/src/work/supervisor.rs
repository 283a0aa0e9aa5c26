//! The supervisor: starts the command, and ends it with all that came from it before the lease may be lost.
//!
//! It needs nothing from `gossipctl` for that but the last word on the lease. When `gossipctl` is killed, its end of the socket closes.
//! When the supervisor is killed, the kernel kills the command.

use std::ffi::OsString;
use std::io::{self, PipeReader, PipeWriter, Read, Write as _};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream as StdStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use gossip_client::clock::Moment;
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getppid};
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedWriteHalf, pipe};
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::last_line::LastLine;
use super::messages::{Incoming, News, Order, incoming, send};
use crate::parse;

/// The first word of the supervisor's command line.
pub(super) const WORD: &str = "supervise-command";
/// The first word of the process that becomes the command.
const BECOME: &str = "become-command";
/// As `ps` shows it. Another name than `gossipctl`, so that `pkill gossipctl` leaves it to do its work.
pub(super) const NAME: &str = "gossip-supervisor";

/// What a command leaves running may take so long to end by itself, for example a `tee` of its output.
const LEFTOVERS: Duration = Duration::from_secs(1);

/// A key is at most 4 KiB, and twice that in hexadecimal.
const LONGEST_LINE: usize = 16 * 1024;

/// When a command must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Deadline {
    /// Until when the lease may be believed.
    pub(super) until: Moment,
    /// So long before that the command gets SIGTERM, and after four fifths of this time SIGKILL.
    pub(super) notice: Duration,
}

impl Deadline {
    /// As two words of a command line.
    pub(super) fn words(self) -> [String; 2] {
        [self.until.as_nanos().to_string(), self.notice.as_millis().to_string()]
    }

    fn read(words: [&OsString; 2]) -> Option<Deadline> {
        let [until, notice] = words.map(|word| word.to_str()?.parse().ok());
        Some(Deadline { until: Moment::from_nanos(until?), notice: Duration::from_millis(notice?) })
    }
}

/// Does not return before everything that came from the command has ended.
fn supervise(line: &[OsString]) -> io::Result<()> {
    let [until, notice, command @ ..] = line else { return Err(io::Error::other("no command")) };
    let deadline = Deadline::read([until, notice]).ok_or_else(|| io::Error::other("no deadline"))?;
    // First of all, while no file is open but the standard ones: the pipe must get number 3.
    let (checkpoints, three) = third_descriptor()?;
    let _ = prctl::set_name(c"gossip-supervis");
    prctl::set_child_subreaper(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run(deadline, command, checkpoints, three))
}

/// A pipe whose writing end is file descriptor 3, which the command inherits.
fn third_descriptor() -> io::Result<(PipeReader, OwnedFd)> {
    // Whatever the caller's shell has left there.
    let _ = nix::unistd::close(3);
    let (reader, writer): (PipeReader, PipeWriter) = io::pipe()?;
    let moved = reader.try_clone()?;
    drop(reader);
    let three = nix::unistd::dup(writer.as_fd())?;
    if three.as_raw_fd() != 3 {
        return Err(io::Error::other(format!("file descriptor 3 is taken, got {}", three.as_raw_fd())));
    }
    Ok((moved, three))
}

async fn run(deadline: Deadline, command: &[OsString], checkpoints: PipeReader, three: OwnedFd) -> io::Result<()> {
    // Heard and dropped: `gossipctl` decides what the command gets. A signal that is heard is not ignored in the command either, as one
    // may be that a script has started in the background.
    let kinds = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::quit(), SignalKind::hangup()];
    let _heard = kinds.into_iter().map(signal).collect::<io::Result<Vec<_>>>()?;
    let socket = StdStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let (orders, mut writer) = UnixStream::from_std(socket)?.into_split();

    // Install this first: while SIGCHLD is ignored, the kernel discards exit statuses.
    let ends = signal(SignalKind::child())?;
    #[allow(clippy::zombie_processes, reason = "`Family::reap` waits for it, and for all that it leaves")]
    let mut child = Command::new("/proc/self/exe")
        .arg(BECOME)
        .arg(std::process::id().to_string())
        .args(command)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()?;
    drop(three);
    let errors = child.stderr.take().ok_or_else(|| io::Error::other("no stderr"))?;
    let (last, reason) = oneshot::channel();
    // A thread, since a reader of `gossipctl`'s own stderr may hang, and must not hold up the rest.
    thread::spawn(move || last.send(follow(errors)));
    let mut family = Family { command: Pid::from_raw(child.id().cast_signed()), status: None, is_gone: false };
    send(&mut writer, &News::Started(family.command.as_raw())).await;
    let saved = tokio::spawn(report(pipe::Receiver::from_owned_fd(checkpoints.into())?, writer));

    let Some(expired) = family.watch(incoming(orders), ends, deadline).await else { return Ok(()) };
    // The pipes are closed by now, unless the command passed them to another process.
    let reason = timeout(LEFTOVERS, reason).await.map(Result::unwrap_or_default).unwrap_or_default();
    let Ok(Ok(Some(mut writer))) = timeout(LEFTOVERS, saved).await else { return Ok(()) };
    let how = family.status.map_or_else(|| "unknown exit status".to_string(), |status| status.to_string());
    let code = family.status.and_then(|status| status.code());
    send(&mut writer, &News::Ended { code, reason: if reason.is_empty() { how } else { reason }, expired }).await;
    Ok(())
}

/// The command and all that came from it.
struct Family {
    /// Also the number of its process group.
    command: Pid,
    status: Option<ExitStatus>,
    is_gone: bool,
}

impl Family {
    /// Until all have ended: whether that was because the time was over. `None`: `gossipctl` is gone.
    async fn watch(&mut self, mut orders: Incoming, mut ends: unix::Signal, deadline: Deadline) -> Option<bool> {
        let Deadline { mut until, notice } = deadline;
        // A timer would not count the time in which the machine slept.
        let mut look = interval((notice / 20).max(Duration::from_millis(5)));
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut expired, mut orphaned) = (false, false);
        let mut alone_since: Option<Instant> = None;
        loop {
            tokio::select! {
                order = orders.next::<Order>(), if !orphaned => match order {
                    Some(Order::Until(nanos)) => until = Moment::from_nanos(nanos),
                    Some(Order::Signal(number)) => self.signal(number),
                    None => orphaned = true,
                },
                _ = ends.recv() => {}
                _ = look.tick() => {}
            }
            self.reap();
            if self.is_gone {
                return (!orphaned).then_some(expired);
            }
            let left = until.since(Moment::now());
            if !expired && left <= notice {
                expired = true;
                self.signal(Signal::SIGTERM as i32);
            }
            if self.status.is_some() {
                alone_since.get_or_insert_with(Instant::now);
            }
            let are_late = alone_since.is_some_and(|since| since.elapsed() > LEFTOVERS);
            if orphaned || are_late || left <= notice / 5 {
                self.kill();
            }
        }
    }

    fn signal(&self, number: i32) {
        if let Ok(signal) = Signal::try_from(number) {
            // It may have ended just now.
            let _ = killpg(self.command, signal);
        }
    }

    /// Orphans come to the supervisor, so without children nothing is left.
    fn reap(&mut self) {
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) => return,
                Ok(WaitStatus::Exited(pid, code)) if pid == self.command => {
                    self.status = Some(ExitStatus::from_raw(code << 8));
                }
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == self.command => {
                    self.status = Some(ExitStatus::from_raw(signal as i32));
                }
                Ok(_) | Err(Errno::EINTR) => {}
                Err(_) => {
                    self.is_gone = true;
                    return;
                }
            }
        }
    }

    /// The group at once; who left it, generation by generation: the children of the dead become ours.
    fn kill(&self) {
        let _ = killpg(self.command, Signal::SIGKILL);
        for child in children() {
            let _ = kill(child, Signal::SIGKILL);
        }
    }
}

fn children() -> Vec<Pid> {
    let me = std::process::id().to_string();
    let is_mine = |pid: &i32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // `PID (NAME) STATE PARENT …`, where the name may hold anything.
        stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(1)) == Some(me.as_str())
    };
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(is_mine).map(Pid::from_raw).collect()
}

/// Passes on what the command says on its standard error; answers with the last line.
fn follow(mut errors: impl Read) -> String {
    let (mut last, mut piece) = (LastLine::default(), vec![0; 8 * 1024]);
    loop {
        match errors.read(&mut piece) {
            Ok(0) => return last.finish(),
            Ok(length) => {
                last.take(&piece[..length]);
                let _ = io::stderr().write_all(&piece[..length]);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return last.finish(),
        }
    }
}

/// Forwards what the command writes to file descriptor 3, until the pipe closes.
async fn report(mut checkpoints: pipe::Receiver, mut writer: OwnedWriteHalf) -> Option<OwnedWriteHalf> {
    let (mut line, mut piece) = (Vec::new(), vec![0; 8 * 1024]);
    let mut is_open = true;
    while is_open {
        let length = checkpoints.read(&mut piece).await.unwrap_or_default();
        is_open = length > 0;
        // What is left at the end is a line too.
        let piece = if is_open { &piece[..length] } else { &b"\n"[..] };
        for (at, part) in piece.split(|byte| *byte == b'\n').enumerate() {
            if at > 0 && !line.is_empty() {
                let news = read(&line);
                send(&mut writer, &news).await;
                if matches!(news, News::NotStarted(_)) {
                    return None;
                }
                line.clear();
            }
            let room = LONGEST_LINE - line.len();
            line.extend_from_slice(&part[..part.len().min(room)]);
        }
    }
    Some(writer)
}

/// What the process that should have become the command says instead.
const NOT_STARTED: &[u8] = b"\0not started ";

fn read(line: &[u8]) -> News {
    if let Some(why) = line.strip_prefix(NOT_STARTED) {
        return News::NotStarted(String::from_utf8_lossy(why).into_owned());
    }
    // What a script has read from `gossipctl todo` comes back as it is, also if it begins with 0x.
    let digits = |digits| parse::hexadecimal(std::str::from_utf8(digits).ok()?).ok();
    let key = match line.strip_prefix(b"checkpoint-hex ") {
        Some(key) => digits(key),
        None => line.strip_prefix(b"checkpoint ").map(<[u8]>::to_vec),
    };
    let key = key.filter(|key| !key.is_empty() && line.len() < LONGEST_LINE);
    key.map_or_else(
        || News::Unreadable(String::from_utf8_lossy(&line[..line.len().min(200)]).into_owned()),
        News::Checkpoint,
    )
}

/// Carries out a command line that `gossipctl work` made for one of its own processes; `None` if this is no such line.
pub(crate) fn carry_out(line: &[OsString]) -> Option<io::Result<()>> {
    let (word, rest) = line.get(1..)?.split_first()?;
    match word.to_str()? {
        WORD => Some(supervise(rest)),
        BECOME => Some(Err(become_command(rest))),
        _ => None,
    }
}

/// Becomes the command. The kernel kills it when the supervisor dies.
fn become_command(line: &[OsString]) -> io::Error {
    let Some((parent, [program, arguments @ ..])) = line.split_first() else {
        return io::Error::other("no command");
    };
    if let Err(error) = prctl::set_pdeathsig(Signal::SIGKILL) {
        return error.into();
    }
    if Some(getppid().as_raw().to_string().as_str()) != parent.to_str() {
        return io::Error::other("the supervisor is gone");
    }
    let error = Command::new(program).args(arguments).exec();
    let why = format!("cannot start {}: {error}\n", program.to_string_lossy());
    let three = std::fs::OpenOptions::new().write(true).open("/dev/fd/3");
    if three.and_then(|mut three| three.write_all(&[NOT_STARTED, why.as_bytes()].concat())).is_ok() {
        // `gossipctl work` says it.
        std::process::exit(1);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_the_key() {
        assert_eq!(read(b"checkpoint a b "), News::Checkpoint(b"a b ".to_vec()));
        assert_eq!(read(b"checkpoint \xff"), News::Checkpoint(vec![0xff]));
        assert_eq!(read(b"checkpoint 0x00ff"), News::Checkpoint(b"0x00ff".to_vec()), "a file may have this name");
        assert_eq!(read(b"checkpoint-hex 00ff"), News::Checkpoint(vec![0, 0xff]));
        for wrong in
            [&b"checkpoint"[..], b"checkpoint ", b"checkpoint-hex 0", b"checkpoint-hex ", b"done", b"Checkpoint a"]
        {
            assert!(matches!(read(wrong), News::Unreadable(_)), "{wrong:?}");
        }
        assert!(matches!(read(&[&b"checkpoint "[..], &[b'a'; LONGEST_LINE]].concat()), News::Unreadable(_)));
    }
}
