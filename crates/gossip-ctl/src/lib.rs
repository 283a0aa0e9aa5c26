//! `gossipctl`, the command-line client.
//!
//! `args` and `parse` read the command line, `call` sends the requests, and `show` formats the result as text or JSON.

pub mod args;
mod backup;
mod call;
mod certs;
mod check;
mod members;
mod outcome;
mod parse;
pub mod show;
mod work;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::error::ErrorKind;
use gossip_client::{Client, DEADLINE, Error, OpId, Options, TRANSPORT, Tls, UNREACHABLE};
use gossip_common::logs;
use nix::sys::signal::Signal;

use args::{Cli, Command, Global, RunCommand};
use call::{Answers, Call};
use show::Report;

/// The exit codes, as `--help` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    /// Nothing was and will be changed.
    Refused = 1,
    /// It may have taken place.
    Unknown = 2,
    /// No node responded, and nothing was changed.
    NoAnswer = 3,
    /// `check` found the machines too slow.
    TooSlow = 4,
    /// `work` was stopped by a signal: 128 and its number, as in a shell.
    Hangup = 129,
    Interrupt = 130,
    Quit = 131,
    Terminated = 143,
    /// The command line is wrong.
    Usage = 254,
    /// gossipctl itself failed.
    Broken = 255,
}

impl Exit {
    fn of(error: &Error) -> Exit {
        match &error.reason[..] {
            _ if !error.definite => Exit::Unknown,
            UNREACHABLE | DEADLINE | TRANSPORT => Exit::NoAnswer,
            _ => Exit::Refused,
        }
    }
}

/// Why a command failed.
#[derive(Debug)]
enum Failure {
    Call {
        error: Box<Error>,
        /// Set for a mutation.
        op: Option<OpId>,
    },
    /// Some nodes did not respond. The other responses were printed.
    Partial,
    /// The machines are too slow; how slow is printed.
    TooSlow,
    Output(io::Error),
    /// The command line or the environment is wrong.
    Line(String),
    /// gossipctl itself failed.
    Own(String),
    Stopped(Signal),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Call { error: error.into(), op: None }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::Output(error)
    }
}

/// The reason for an invalid command line. No node sends it.
const USAGE: &str = "USAGE";

/// The reason for a failure of gossipctl itself.
const BROKEN: &str = "BROKEN";

/// Runs `gossipctl` with the arguments of this process.
pub fn main() -> ExitCode {
    // The streams are not locked, because `work` writes its command's output from other threads.
    let exit = run(std::env::args_os().collect(), &mut io::stdout(), &mut io::stderr());
    ExitCode::from(exit as u8)
}

/// Runs a command line, which starts with the program name. Results go to `out`, and errors to `err`.
fn run(line: Vec<std::ffi::OsString>, out: &mut dyn Write, err: &mut dyn Write) -> Exit {
    if let Some(outcome) = work::supervisor::carry_out(&line) {
        return outcome
            .map_or_else(|error| own_failure(BROKEN, &error.to_string(), false, Exit::Broken, err), |()| Exit::Done);
    }
    let cli = match gossip_flags::parse::<Cli>(line.clone()) {
        Ok(cli) => cli,
        Err(help) if matches!(help.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) => {
            return write!(out, "{help}").map_or(Exit::Broken, |()| Exit::Done);
        }
        Err(error) if asks_json(&line) => {
            return own_failure(USAGE, &error.to_string(), true, Exit::Usage, err);
        }
        // clap's message includes the usage text.
        Err(error) => return print_error(err, &error.to_string(), Exit::Usage),
    };
    let json = cli.global.json;
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return own_failure(BROKEN, &error.to_string(), json, Exit::Broken, err),
    };
    match runtime.block_on(execute(cli, out)) {
        Ok(()) => Exit::Done,
        Err(failure) => fail(&failure, json, err),
    }
}

fn client(global: &Global) -> Result<Client, Failure> {
    let wrong = |error: Error| Failure::Line(error.message);
    let Global { tls_ca, tls_cert, tls_key, token_file, .. } = global;
    let tls = Tls::given(tls_ca.clone(), tls_cert.clone(), tls_key.clone(), token_file.clone()).map_err(wrong)?;
    let options = Options { deadline: global.timeout, ..Options::tenant(&global.tenant) };
    match &global.node {
        Some(node) => {
            // The one attempt may take all the time.
            let options = Options { attempt: global.timeout, ..options };
            Ok(Client::lazy_tls(vec![node.clone()], options, tls).map_err(wrong)?.pinned(node))
        }
        None => {
            let endpoints = global.endpoints.iter().filter(|endpoint| !endpoint.trim().is_empty());
            Client::lazy_tls(endpoints.cloned().collect(), options, tls).map_err(wrong)
        }
    }
}

async fn execute(cli: Cli, out: &mut dyn Write) -> Result<(), Failure> {
    let Cli { global, command } = cli;
    // Created on demand, because some commands need neither a cluster nor the TLS files.
    let client = || client(&global);
    let call = match command {
        Command::Status => {
            let nodes = call::statuses(&client()?).await;
            print(out, &global, &show::statuses(&nodes))?;
            return all_answered(&nodes).then_some(()).ok_or(Failure::Partial);
        }
        Command::Members => {
            let views = call::views(&client()?).await;
            print(out, &global, &show::views(&views))?;
            return all_answered(&views).then_some(()).ok_or(Failure::Partial);
        }
        Command::Watch { run } | Command::Run(RunCommand::Watch { run }) => {
            return watch(&client()?, &global, &run, out).await;
        }
        Command::Work(command) => {
            let outcome = work::work(&client()?, &global, command).await;
            logs::finish();
            return outcome;
        }
        Command::Todo => return work::todo::todo(io::stdin().lock(), out),
        Command::Check(command) => {
            let (report, is_fast) = check::check(&client()?, &command).await?;
            print(out, &global, &report)?;
            return is_fast.then_some(()).ok_or(Failure::TooSlow);
        }
        Command::Backup { file } => return backup::backup(&client()?, &global, &file, out).await,
        Command::Certs(command) => return certs::certs(&global, &command, out),
        Command::Cluster(command) => Call::Cluster(command),
        Command::Run(RunCommand::Call(command)) => Call::Run(command),
        Command::Tenants => Call::Tenants,
        Command::Shard(command) => Call::Shard(command),
        Command::Lease(command) => Call::Lease(command),
    };
    let client = client()?;
    let op = global.op_id.map_or_else(|| client.op_id(), OpId::again);
    let report = call::call(&client, &global, op, call).await;
    let report =
        report.map_err(|(error, is_mutation)| Failure::Call { error: error.into(), op: is_mutation.then_some(op) })?;
    Ok(print(out, &global, &report)?)
}

fn all_answered<T>(answers: &Answers<T>) -> bool {
    answers.iter().all(|(_, answer)| answer.is_ok())
}

async fn watch(client: &Client, global: &Global, run: &str, out: &mut dyn Write) -> Result<(), Failure> {
    let mut watch = client.watch_run(run);
    let mut last_printed = String::new();
    while let Some(change) = watch.next().await {
        let report = show::change(&change?.value);
        // A renewal or a checkpoint changes nothing that is shown here.
        if global.json || report.text != last_printed {
            print(out, global, &report)?;
            out.flush()?;
            last_printed = report.text;
        }
    }
    Ok(())
}

fn print(out: &mut dyn Write, global: &Global, report: &Report) -> io::Result<()> {
    if global.json { writeln!(out, "{}", report.json) } else { writeln!(out, "{}", report.text) }
}

fn fail(failure: &Failure, json: bool, err: &mut dyn Write) -> Exit {
    match failure {
        Failure::Call { error, op } => {
            let exit = Exit::of(error);
            let op = op.filter(|_| exit == Exit::Unknown).map(|op| op.to_string());
            let text = match &op {
                _ if json => show::error(error, op).to_string(),
                Some(op) => format!("gossipctl: {error}\nTo learn the outcome, repeat the command with --op-id {op}"),
                None => format!("gossipctl: {error}"),
            };
            print_error(err, &format!("{text}\n"), exit)
        }
        Failure::Partial => Exit::NoAnswer,
        Failure::TooSlow => Exit::TooSlow,
        // The reader has closed the pipe, as `| head` does.
        Failure::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Done,
        Failure::Output(error) => {
            own_failure(BROKEN, &format!("cannot write the output: {error}"), json, Exit::Broken, err)
        }
        Failure::Line(why) => own_failure(USAGE, why, json, Exit::Usage, err),
        Failure::Own(why) => own_failure(BROKEN, why, json, Exit::Broken, err),
        Failure::Stopped(signal) => match signal {
            Signal::SIGHUP => Exit::Hangup,
            Signal::SIGINT => Exit::Interrupt,
            Signal::SIGQUIT => Exit::Quit,
            _ => Exit::Terminated,
        },
    }
}

/// Whether an invalid command line asks for JSON.
fn asks_json(line: &[std::ffi::OsString]) -> bool {
    line.iter().take_while(|word| *word != "--").any(|word| word == "--json")
}

/// Reports a failure of gossipctl itself: it sent nothing, or could not print the response.
fn own_failure(reason: &str, message: &str, json: bool, exit: Exit, err: &mut dyn Write) -> Exit {
    let text = if json {
        let own = Error {
            reason: reason.into(),
            definite: exit == Exit::Usage,
            retry_after: None,
            metadata: BTreeMap::new(),
            message: message.trim_end().into(),
        };
        show::error(&own, None).to_string()
    } else {
        format!("gossipctl: {message}")
    };
    print_error(err, &format!("{text}\n"), exit)
}

fn print_error(err: &mut dyn Write, text: &str, exit: Exit) -> Exit {
    // Where even this cannot be written, the exit code says enough.
    let _ = err.write_all(text.as_bytes());
    exit
}
