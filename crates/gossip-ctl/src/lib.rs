//! `gossipctl`, the command-line client.
//!
//! `args` and `parse` read the command line, `call` sends the requests, and `show` formats the result as text or JSON.

pub mod args;
mod backup;
mod call;
mod certs;
mod check;
mod create;
mod digest;
mod failure;
#[cfg(fuzzing)]
pub mod fuzz;
mod host;
mod invoked;
mod job;
mod locks;
mod members;
mod outcome;
mod pages;
mod parse;
mod pool;
mod quota;
mod ranges;
mod reset;
mod results;
mod runs;
pub mod show;
mod work;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::error::ErrorKind;
use gossip_client::{Client, Consistency, Error, OpId, Options, STALL_LIMIT, Tls};
use gossip_common::logs;

use args::{Cli, Command, Global, JobCommand, QuotaCommand, RunCommand, ShardCommand};
use call::Call;
pub use failure::Exit;
use failure::{Failure, print_error};
use job::progress::Progress;
use show::Report;

/// How long an exiting worker waits for a write to its stdout, which may be blocked.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs `gossipctl` with the arguments of this process.
pub fn main() -> ExitCode {
    // The streams are not locked, because `work` writes its command's output from other threads.
    run(std::env::args_os().collect(), &mut io::stdout(), &mut io::stderr())
}

/// Runs a command line, which starts with the program name. Results go to `out`, and errors to `err`.
fn run(line: Vec<std::ffi::OsString>, out: &mut dyn Write, err: &mut dyn Write) -> ExitCode {
    if let Some(outcome) = work::run_internal(&line) {
        return outcome
            .map_or_else(|error| Failure::Internal(error.to_string()).report(false, err), |()| Exit::Done.into());
    }
    let cli = match gossip_flags::parse::<Cli>(line.clone()) {
        Ok(cli) => cli,
        Err(help) if matches!(help.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) => {
            return write!(out, "{help}").map_or(Exit::Broken, |()| Exit::Done).into();
        }
        Err(error) if has_flag(&line, "--json") => {
            return Failure::Usage(error.to_string()).report(true, err);
        }
        // clap's message includes the usage text.
        Err(error) => return print_error(err, &error.to_string(), Exit::Usage),
    };
    let json = cli.global.json;
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::Internal(error.to_string()).report(json, err),
    };
    let outcome = runtime.block_on(execute(cli, has_flag(&line, "--timeout"), out));
    runtime.shutdown_timeout(EXIT_TIMEOUT);
    outcome.map_or_else(|failure| failure.report(json, err), |()| Exit::Done.into())
}

/// Runs a parsed command line on the caller's runtime. The simulation of the server is its only user.
pub async fn run_parsed(cli: Cli, out: &mut dyn Write, err: &mut dyn Write) -> ExitCode {
    let json = cli.global.json;
    let outcome = execute(cli, false, out).await;
    outcome.map_or_else(|failure| failure.report(json, err), |()| Exit::Done.into())
}

fn client(global: &Global) -> Result<Client, Failure> {
    let invalid = |error: Error| Failure::Usage(error.message);
    let Global { tls_ca, tls_cert, tls_key, token_file, .. } = global;
    let tls = Tls::given(tls_ca.clone(), tls_cert.clone(), tls_key.clone(), token_file.clone()).map_err(invalid)?;
    let options = Options { deadline: global.timeout, ..Options::tenant(&global.tenant) };
    let client = match &global.node {
        Some(node) => {
            // There is only one attempt, so it gets the whole timeout.
            let options = Options { attempt: global.timeout, ..options };
            Client::lazy_tls(vec![node.clone()], options, tls).map_err(invalid)?.pinned(node)
        }
        None => {
            let endpoints = global.endpoints.iter().filter(|endpoint| !endpoint.trim().is_empty());
            Client::lazy_tls(endpoints.cloned().collect(), options, tls).map_err(invalid)?
        }
    };
    Ok(client.with_stall_limit(STALL_LIMIT))
}

/// `has_timeout` says that `--timeout` was typed, which users may take for a limit on the whole command.
async fn execute(cli: Cli, has_timeout: bool, out: &mut dyn Write) -> Result<(), Failure> {
    let Cli { global, command } = cli;
    // Created on demand, because some commands need neither a cluster nor the TLS files.
    let client = || client(&global);

    match command {
        Command::Status => print_status(&client()?, &global, out).await,
        Command::Members => {
            let views = call::views(&client()?).await;
            print(out, &global, &show::views(&views))?;
            Failure::check_responses(views)
        }
        Command::Watch { run } => watch(&client()?, &global, &run, out).await,
        Command::Work { args, preview } => {
            let outcome = if preview.dry_run {
                work::dry_run(&client()?, global.json, &args, out).await
            } else {
                work::work(client()?, global.json, has_timeout, args).await
            };
            logs::finish();
            outcome
        }
        Command::Lock(command) => {
            let outcome = work::lock(&client()?, &command).await;
            logs::finish();
            outcome
        }
        Command::Locks => {
            let locks = locks::list(&reader(&client()?, &global), global.consistency()).await?;
            Ok(print(out, &global, &locks)?)
        }
        Command::Quota { command } => {
            let client = reader(&client()?, &global);
            let op = op_id(&client, &global);
            let report = match command {
                Some(QuotaCommand::Set(change)) => outcome::mutate(op, quota::set(&client, op, change)).await?,
                None => outcome::with_index(quota::show(&client, global.consistency())).await?,
            };
            Ok(print(out, &global, &report)?)
        }
        Command::Wait(args) => job::wait::wait(&client()?, &args, global.json, has_timeout, out).await,
        Command::Todo => work::todo::todo(io::stdin().lock(), out),
        Command::Check(command) => {
            let (report, is_fast) = check::check(&client()?, &command).await?;
            print(out, &global, &report)?;
            is_fast.then_some(()).ok_or(Failure::TooSlow)
        }
        Command::Digest => digest::compare(&client()?, &global, out).await,
        Command::Backup { file } => backup::backup(&client()?, &global, &file, out).await,
        Command::Certs(command) => certs::certs(&global, &command, out),
        Command::Run(command) => run_command(&client()?, &global, command, out).await,
        Command::Cluster(command) => call_and_print(&client()?, &global, Call::Cluster(command), out).await,
        Command::Tenants => call_and_print(&client()?, &global, Call::Tenants, out).await,
        Command::Shard(command) => {
            check_ranges(&command, &global)?;
            call_and_print(&client()?, &global, Call::Shard(command), out).await
        }
        Command::Lease(command) => call_and_print(&client()?, &global, Call::Lease(command), out).await,
    }
}

async fn print_status(client: &Client, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    let (nodes, views) = futures::join!(call::statuses(client), call::views(client));

    let first = nodes.iter().find(|(_, status)| status.as_ref().is_ok_and(|status| !status.loading));
    let leader = show::leader(&nodes).map(|(endpoint, _)| endpoint);
    let view =
        leader.or(first.map(|(endpoint, _)| endpoint.as_str())).and_then(|endpoint| show::view_at(endpoint, &views));

    print(out, global, &show::statuses(&nodes, view.as_ref()))?;
    Failure::check_responses(nodes)
}

/// Executes a subcommand of `gossipctl run`.
async fn run_command(
    client: &Client,
    global: &Global,
    command: RunCommand,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let consistency = global.consistency();
    let report = match command {
        RunCommand::Watch { run } => return watch(client, global, &run, out).await,
        RunCommand::Results(command) => return results::print(client, global, command, out).await,
        RunCommand::Call(command) => return call_and_print(client, global, Call::Run(command), out).await,
        RunCommand::Create(command) => create::create(client, op_id(client, global), command, global.json).await?,
        RunCommand::Add(command) => pool::items::add(client, op_id(client, global), command).await?,
        RunCommand::Remove(command) => pool::items::remove(client, op_id(client, global), command).await?,
        RunCommand::List => outcome::with_index(runs::list(&reader(client, global), consistency)).await?,
        RunCommand::Get { run } => outcome::with_index(runs::get(&reader(client, global), &run, consistency)).await?,
        RunCommand::Job(command) => job_command(client, global, command).await?,
    };
    Ok(print(out, global, &report)?)
}

fn check_ranges(command: &ShardCommand, global: &Global) -> Result<(), Failure> {
    let ShardCommand::Register { shards, .. } = command else { return Ok(()) };
    for warning in ranges::validate(shards).map_err(Failure::Usage)? {
        // With --json, stderr is reserved for the error object.
        let _ = (!global.json).then(|| writeln!(io::stderr(), "gossipctl: {warning}"));
    }
    Ok(())
}

async fn call_and_print(client: &Client, global: &Global, call: Call, out: &mut dyn Write) -> Result<(), Failure> {
    let op = op_id(client, global);
    let report = call::call(client, global, op, call).await;
    let report =
        report.map_err(|(error, is_mutation)| Failure::Call { error: error.into(), op: is_mutation.then_some(op) })?;
    Ok(print(out, global, &report)?)
}

fn op_id(client: &Client, global: &Global) -> OpId {
    global.op_id.map_or_else(|| client.op_id(), OpId::again)
}

/// A client whose reads follow `--at-least`.
fn reader(client: &Client, global: &Global) -> Client {
    client.at_least(global.at_least.unwrap_or_default())
}

async fn job_command(client: &Client, global: &Global, command: JobCommand) -> Result<Report, Failure> {
    let client = &reader(client, global);
    let consistency = global.consistency();
    match command {
        JobCommand::Progress { run } => match client.run_load(&run, consistency).await?.value {
            load if load.pool => pool::status::progress(client, &load.run, consistency).await,
            load => Ok(Progress::of(client, load, consistency).await?.summary()),
        },
        JobCommand::Failed { run, skipped } => match client.run_load(&run, consistency).await?.value {
            load if load.pool && !skipped => pool::status::failed(client, &load.run, consistency).await,
            _ => job::failed::list(client, &run, skipped, consistency).await,
        },
        JobCommand::Retry(selection) => job::failed::retry(client, &selection).await,
        JobCommand::Skip(selection) => job::failed::skip(client, &selection).await,
        JobCommand::Reset { run, keep_results } => reset::reset(client, &run, keep_results.as_deref()).await,
    }
}

async fn watch(client: &Client, global: &Global, run: &str, out: &mut dyn Write) -> Result<(), Failure> {
    let mut watch = client.watch_run(run);
    let mut last_printed = String::new();
    let mut is_pool = None;
    while let Some(change) = watch.next().await {
        let change = change?;
        if is_pool.is_none() {
            // Like the watch itself, this read needs no majority. If it fails, the next change repeats it.
            let load = client.at_least(change.applied).run_load(run, Consistency::Stale).await;
            is_pool = load.ok().map(|load| load.value.pool);
        }
        let report = show::change(&change.value, is_pool == Some(true));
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

/// Whether the flag is on the command line, which may be invalid. A variable does not count.
fn has_flag(line: &[std::ffi::OsString], flag: &str) -> bool {
    let words = line.iter().take_while(|word| *word != "--");
    words.filter_map(|word| word.to_str()?.split('=').next()).any(|name| name == flag)
}
