//! Runs one command at a time through a supervisor, and captures its output.

use std::io;
use std::os::fd::AsFd;
use std::process::Stdio;

use gossip_client::LeaseGuard;
use gossip_common::job::Cause;
use nix::errno::Errno;
use tokio::io::AsyncReadExt;
use tokio::process::{ChildStderr, ChildStdout};

use super::output::Captured;
use super::supervisor::SUPERVISE;
use crate::work::control::{Control, Interruption};
use crate::work::messages::{Event, Invocation, Request};
use crate::work::supervisor::Supervisor;
use crate::work::worker::Worker;

const BUFFER: usize = 64 * 1024;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Status {
    Succeeded,
    Failed(Cause),
    /// Stopped by a signal or because the lease may be lost. This does not count as an attempt.
    Interrupted,
    /// The program is missing or not executable.
    CannotStart(String),
}

#[derive(Debug)]
pub(super) struct Finished {
    pub(super) status: Status,
    pub(super) stdout: Captured,
    pub(super) stderr: Captured,
}

/// Runs commands through a supervisor process, which it starts on demand.
#[derive(Debug, Default)]
pub(super) struct Runner(Option<Session>);

#[derive(Debug)]
struct Session {
    supervisor: Supervisor,
    stdout: ChildStdout,
    stderr: ChildStderr,
    buffers: [Vec<u8>; 2],
}

impl Runner {
    /// Returns when the command and all its descendants have exited, even after an error.
    pub(super) async fn run(
        &mut self,
        worker: &Worker,
        guard: &LeaseGuard,
        invocation: Invocation,
    ) -> io::Result<Finished> {
        let session = match &mut self.0 {
            Some(session) => session,
            none => none.insert(Session::start(worker)?),
        };
        let finished = session.run(Control::new(worker, guard), invocation).await;
        if !finished.as_ref().is_ok_and(|finished| finished.status != Status::Failed(Cause::WorkerDied)) {
            self.finish().await?;
        }
        finished
    }

    pub(super) async fn finish(&mut self) -> io::Result<()> {
        match self.0.take() {
            Some(session) => session.supervisor.finish().await,
            None => Ok(()),
        }
    }
}

impl Session {
    fn start(worker: &Worker) -> io::Result<Session> {
        let mut supervisor = Supervisor::start(&worker.client, |command| {
            command.arg(SUPERVISE).stdout(Stdio::piped()).stderr(Stdio::piped());
        })?;
        let pipes = supervisor.process.stdout.take().zip(supervisor.process.stderr.take());
        let (stdout, stderr) = pipes.expect("both streams are piped");
        Ok(Session { supervisor, stdout, stderr, buffers: [vec![0; BUFFER], vec![0; BUFFER]] })
    }

    async fn run(&mut self, mut control: Control<'_>, invocation: Invocation) -> io::Result<Finished> {
        let Supervisor { events, requests, .. } = &mut self.supervisor;
        let [out_buffer, err_buffer] = &mut self.buffers;
        let mut stdout = Captured::new();
        let mut stderr = Captured::new();
        requests.send(&Request::Run(invocation, control.deadline())).await;
        let event = loop {
            tokio::select! {
                event = events.next::<Event>() => break event,
                request = control.next() => requests.send(&request).await,
                length = self.stdout.read(out_buffer) => stdout.push(&out_buffer[..length?])?,
                length = self.stderr.read(err_buffer) => stderr.push(&err_buffer[..length?])?,
            }
        };
        let status = match (event, control.interruption()) {
            (Some(Event::NotStarted { message, is_permanent: true }), _) => Status::CannotStart(message),
            (Some(Event::NotStarted { message, .. }), _) => Status::Failed(Cause::NotStarted(message)),
            (Some(Event::Ended { .. }), Some(Interruption::Stalled)) => Status::Failed(Cause::Stalled),
            (Some(Event::Ended { .. }), Some(Interruption::Signal)) | (Some(Event::Ended { expired: true, .. }), _) => {
                Status::Interrupted
            }
            (Some(Event::Ended { cause: Cause::ExitCode(0), .. }), None) => Status::Succeeded,
            (Some(Event::Ended { cause, .. }), None) => Status::Failed(cause),
            // The supervisor was killed. The command may still be writing, so the pipes are not drained.
            _ => return Ok(Finished { status: Status::Failed(Cause::WorkerDied), stdout, stderr }),
        };
        drain(&self.stdout, out_buffer, &mut stdout)?;
        drain(&self.stderr, err_buffer, &mut stderr)?;
        Ok(Finished { status, stdout, stderr })
    }
}

/// Reads the rest directly from the non-blocking pipe, because the runtime may not have noticed it yet.
fn drain(pipe: &impl AsFd, buffer: &mut [u8], captured: &mut Captured) -> io::Result<()> {
    loop {
        match nix::unistd::read(pipe, buffer) {
            Ok(0) | Err(Errno::EAGAIN) => return Ok(()),
            Ok(length) => captured.push(&buffer[..length])?,
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
