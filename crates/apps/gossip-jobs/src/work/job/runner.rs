//! Runs one task at a time through a supervisor, and collects its output.

use std::future::pending;
use std::io;
use std::process::Stdio;
use std::time::Duration;

use gossip_client::LeaseGuard;
use gossip_common::job::Cause;
use gossip_ctl::failure::Failure;
use tokio::io::AsyncReadExt;
use tokio::process::{ChildStderr, ChildStdout};
use tokio::sync::oneshot;

use super::capture::Captured;
use super::context::Context;
use super::output::{Collector, Stream};
use super::persistent::{self, Answer};
use super::supervisor::{PERSISTENT, SUPERVISE};
use crate::work::control::{Control, Interruption};
use crate::work::messages::{Deadline, Event, Exit, Invocation, Request};
use crate::work::pipes::read_rest;
use crate::work::process_tree::Role;
use crate::work::supervisor::{Supervisor, adopt_daemons};
use crate::work::worker::Worker;

const BUFFER: usize = 64 * 1024;

/// The time between SIGTERM and SIGKILL for a persistent command that does not exit at the end of its input.
pub(super) const CLOSE_NOTICE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) enum Task {
    Run(Invocation),
    /// A request for the persistent command.
    Ask {
        id: u64,
        line: String,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Status {
    Succeeded,
    Failed(Cause),
    /// It failed, and the persistent command wants no other try.
    Rejected(Cause),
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

/// Runs the tasks of one slot through a supervisor process, which it starts on demand.
#[derive(Debug)]
pub(super) struct Runner {
    pub(super) slot: u16,
    session: Option<Session>,
}

#[derive(Debug)]
struct Session {
    supervisor: Supervisor,
    stdout: ChildStdout,
    stderr: ChildStderr,
    buffers: [Vec<u8>; 2],
    is_reusable: bool,
    has_daemons: bool,
}

impl Runner {
    pub(super) fn new(slot: u16) -> Self {
        Runner { slot, session: None }
    }

    /// Returns when no process works on the task any more, even after an error. `name` names the task's items.
    pub(super) async fn run(
        &mut self,
        cx: &Context<'_>,
        guard: &LeaseGuard,
        name: &dyn Fn() -> String,
        task: Task,
    ) -> io::Result<Finished> {
        loop {
            let session = match &mut self.session {
                Some(session) => session,
                none => none.insert(Session::start(cx.worker, self.slot).await?),
            };
            let finished = session.run(cx, Control::new(cx.worker, guard), name, &task).await;
            if finished.is_err() || !session.is_reusable {
                self.end_session().await?;
            }
            if let Some(finished) = finished? {
                return Ok(finished);
            }
        }
    }

    /// Ends the supervisor. A persistent command gets `--grace` to exit at the end of its input.
    /// If it fails then, its last work may be lost.
    pub(super) async fn close(&mut self, cx: &Context<'_>) -> Result<(), Failure> {
        let worker = cx.worker;
        let mut problem = None;
        if let Some(session) = self.session.as_mut().filter(|_| worker.args.persistent) {
            let until = worker.client.now().after(worker.args.grace.saturating_add(CLOSE_NOTICE)).as_nanos();
            let request = Request::Close(Deadline { until, notice: CLOSE_NOTICE });
            let name = || format!("slot {}", self.slot);
            let mut stderr = cx.output.collector(Stream::Stderr);
            let event = session.exchange(worker, &request, None, &name, None, &mut stderr).await;
            let _ = stderr.finish().await;
            problem = match event {
                Ok(Some(Event::Ended { exit: Exit { expired: true, .. }, .. })) => {
                    Some("did not exit at the end of its input, and was stopped".to_owned())
                }
                Ok(Some(Event::Ended { exit: Exit { cause, .. }, .. })) if cause != Cause::ExitCode(0) => {
                    Some(format!("failed after its last answer: {cause}"))
                }
                _ => None,
            };
        }
        self.end_session().await.map_err(crate::work::supervisor::failed)?;
        let explain = |problem| format!("slot {}: the command {problem}. Its answered items count as done", self.slot);
        problem.map_or(Ok(()), |problem| Err(Failure::Incomplete(explain(problem))))
    }

    async fn end_session(&mut self) -> io::Result<()> {
        let Some(Session { supervisor, mut stderr, has_daemons, .. }) = self.session.take() else { return Ok(()) };
        if has_daemons {
            // A daemon may keep stderr, and a closed pipe would kill it.
            tokio::spawn(async move { tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await });
        }
        supervisor.finish().await
    }
}

impl Session {
    async fn start(worker: &Worker, slot: u16) -> io::Result<Session> {
        let is_persistent = worker.args.persistent;
        let mut supervisor = Supervisor::start(&worker.client, SUPERVISE, worker.policy(Role::Task), |command| {
            command.args(is_persistent.then_some(PERSISTENT));
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
        })?;
        if is_persistent {
            supervisor.requests.send(&Request::Start(persistent::invocation(worker, slot))).await;
        }
        let pipes = supervisor.process.stdout.take().zip(supervisor.process.stderr.take());
        let (stdout, stderr) = pipes.expect("both streams are piped");
        let buffers = [vec![0; BUFFER], vec![0; BUFFER]];
        Ok(Session { supervisor, stdout, stderr, buffers, is_reusable: true, has_daemons: false })
    }

    /// Returns `None` if a new persistent command must be asked instead.
    async fn run(
        &mut self,
        cx: &Context<'_>,
        mut control: Control<'_>,
        name: &dyn Fn() -> String,
        task: &Task,
    ) -> io::Result<Option<Finished>> {
        let mut stdout = cx.output.collector(Stream::Stdout);
        let mut stderr = cx.output.collector(Stream::Stderr);
        let (request, printed) = match task {
            Task::Run(invocation) => (Request::Run(invocation.clone(), control.deadline()), Some(&mut stdout)),
            Task::Ask { line, .. } => (Request::Ask(line.clone(), control.deadline()), None),
        };
        let event = self.exchange(cx.worker, &request, Some(&mut control), name, printed, &mut stderr).await?;

        self.is_reusable = match task {
            Task::Run(_) => event.is_some() && !self.has_daemons,
            Task::Ask { .. } => matches!(event, Some(Event::Answer(_))),
        };

        let status = match (event, control.interruption(), task) {
            (Some(Event::NotStarted { message, is_permanent: true }), ..) => Status::CannotStart(message),
            (Some(Event::NotStarted { message, .. }), ..) => Status::Failed(Cause::NotStarted(message)),
            // The supervisor was killed.
            (None, ..) => Status::Failed(Cause::WorkerDied),
            (_, Some(Interruption::Stalled), _) => Status::Failed(Cause::Stalled),
            (_, Some(Interruption::Signal), _) => Status::Interrupted,
            (Some(Event::Ended { exit, .. } | Event::Unread(exit)), ..) if exit.expired => Status::Interrupted,
            (Some(Event::Unread(_)), ..) => return stderr.finish().await.map(|_| None),
            (Some(Event::Answer(line)), _, Task::Ask { id, .. }) => {
                let answer = persistent::answer(&line, *id, cx.output.results().is_some());
                // After an invalid answer, the command may still be working.
                self.is_reusable = answer.is_ok();
                status_of(answer, &mut stdout, &mut stderr).await?
            }
            (Some(Event::Ended { exit, .. }), ..) if exit.cause != Cause::ExitCode(0) => Status::Failed(exit.cause),
            (Some(Event::Ended { .. }), _, Task::Run(_)) => Status::Succeeded,
            _ => failed("exited without an answer on file descriptor 3"),
        };
        Ok(Some(Finished { status, stdout: stdout.finish().await?, stderr: stderr.finish().await? }))
    }

    /// Sends a request, and collects the output until the supervisor responds.
    /// Without `stdout`, all of it goes to `stderr`.
    async fn exchange(
        &mut self,
        worker: &Worker,
        request: &Request,
        mut control: Option<&mut Control<'_>>,
        name: &dyn Fn() -> String,
        mut stdout: Option<&mut Collector<'_>>,
        stderr: &mut Collector<'_>,
    ) -> io::Result<Option<Event>> {
        let Supervisor { events, requests, .. } = &mut self.supervisor;
        let [out_buffer, err_buffer] = &mut self.buffers;
        let mut collect = async |stream, chunk: &[u8]| match &mut stdout {
            Some(stdout) if stream == Stream::Stdout => stdout.push(chunk).await,
            _ => stderr.push(chunk).await,
        };

        let (responded, mut response) = oneshot::channel();
        // This is a separate loop, so that blocked output does not hold up the lease's deadlines.
        let supervise = async {
            requests.send(request).await;
            let mut next_request = async || match &mut control {
                Some(control) => control.next().await,
                None => pending().await,
            };
            loop {
                tokio::select! {
                    event = events.next::<Event>() => match event {
                        Some(Event::Notice(text)) => worker.notice(&name(), &text),
                        event => break drop(responded.send(event)),
                    },
                    request = next_request() => requests.send(&request).await,
                }
            }
            Ok(())
        };

        let read = async {
            loop {
                tokio::select! {
                    event = &mut response => break io::Result::Ok(event.unwrap_or_default()),
                    length = self.stdout.read(out_buffer) => collect(Stream::Stdout, &out_buffer[..length?]).await?,
                    length = self.stderr.read(err_buffer) => collect(Stream::Stderr, &err_buffer[..length?]).await?,
                }
            }
        };
        let ((), event) = tokio::try_join!(supervise, read)?;

        if let Some(Event::Ended { exit, .. } | Event::Unread(exit)) = &event
            && !exit.daemons.is_empty()
        {
            adopt_daemons(&exit.daemons);
            self.has_daemons = true;
        }

        collect(Stream::Stdout, &read_rest(&self.stdout)?).await?;
        collect(Stream::Stderr, &read_rest(&self.stderr)?).await?;
        Ok(event)
    }
}

/// A failure that has no exit code. Stored failures have only this variant for free text.
fn failed(text: &str) -> Status {
    Status::Failed(Cause::NotStarted(text.into()))
}

async fn status_of(
    answer: Result<Answer, String>,
    stdout: &mut Collector<'_>,
    stderr: &mut Collector<'_>,
) -> io::Result<Status> {
    let Answer { ok, output, error, retry, .. } = match answer {
        Ok(answer) => answer,
        Err(why) => {
            stderr.push(format!("invalid answer: {why}\n").as_bytes()).await?;
            return Ok(failed("invalid answer"));
        }
    };
    stdout.push(&output).await?;
    if let Some(error) = error {
        stderr.push(format!("{}\n", error.trim_end()).as_bytes()).await?;
    }
    Ok(match failed("answered with an error") {
        _ if ok => Status::Succeeded,
        Status::Failed(cause) if retry == Some(false) => Status::Rejected(cause),
        status => status,
    })
}
