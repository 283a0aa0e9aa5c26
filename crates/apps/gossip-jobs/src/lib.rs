//! The job runner: runs commands under leases, for the items of jobs and pools, for shards, and under locks.
//!
//! The program `gossipctl` is composed here, from the subcommands of this crate and those of `gossip-ctl`, which
//! administer a cluster. `args` has the whole command line, and this file calls the code of each subcommand.
//!
//! `job` and `pool` create and inspect runs, `work` runs commands, and `results` stores their output.

pub mod args;
mod create;
#[cfg(fuzzing)]
pub mod fuzz;
mod host;
mod job;
mod locks;
mod pool;
mod reset;
mod results;
mod runs;
mod work;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::error::ErrorKind;
use gossip_client::Client;
use gossip_common::logs;
use gossip_ctl::failure::{Exit, Failure, print_error};
use gossip_ctl::show::Report;
use gossip_ctl::{Global, outcome};

use args::{Cli, Command, JobCommand, RunCommand};
use job::progress::Progress;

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

/// `has_timeout` says that `--timeout` was typed, which users may take for a limit on the whole command.
async fn execute(cli: Cli, has_timeout: bool, out: &mut dyn Write) -> Result<(), Failure> {
    let Cli { global, command } = cli;
    match command {
        Command::Node(command) => command.execute(&global, out).await,
        Command::Tenant(command) => command.execute(&global, out).await,
        Command::Shard(command) => command.execute(&global, out).await,
        Command::Lease(command) => command.execute(&global, out).await,
        Command::Watch { run } => job::wait::watch(&global.client()?, &global, &run, out).await,
        Command::Run(command) => run_command(&global, command, out).await,
        Command::Work { args, preview } => {
            let outcome = if preview.dry_run {
                work::dry_run(&global.client()?, global.json, &args, out).await
            } else {
                work::work(global.client()?, global.json, has_timeout, args).await
            };
            logs::finish();
            outcome
        }
        Command::Lock(command) => {
            let outcome = work::lock(&global.client()?, &command).await;
            logs::finish();
            outcome
        }
        Command::Locks => {
            let locks = locks::list(&global.reader(&global.client()?), global.consistency()).await?;
            Ok(global.print(out, &locks)?)
        }
        Command::Wait(args) => job::wait::wait(&global.client()?, &args, global.json, has_timeout, out).await,
        Command::Todo => work::todo::todo(io::stdin().lock(), out),
    }
}

/// Executes a subcommand of `gossipctl run`.
async fn run_command(global: &Global, command: RunCommand, out: &mut dyn Write) -> Result<(), Failure> {
    let client = &global.client()?;
    let consistency = global.consistency();
    let mut report = match command {
        RunCommand::Watch { run } => return job::wait::watch(client, global, &run, out).await,
        RunCommand::Results(command) => return results::print(client, global, command, out).await,
        RunCommand::Call(command) => return command.execute(client, global, out).await,
        RunCommand::Create(command) => create::create(client, global.op_id(client), command, global.json).await?,
        RunCommand::Add(command) => pool::items::add(client, global.op_id(client), command).await?,
        RunCommand::Remove(command) => pool::items::remove(client, global.op_id(client), command).await?,
        RunCommand::List => outcome::with_index(runs::list(&global.reader(client), consistency)).await?,
        RunCommand::Get { run } => outcome::with_index(runs::get(&global.reader(client), &run, consistency)).await?,
        RunCommand::Job(command) => job_command(client, global, command).await?,
    };
    // With it, a program that runs one command after another can stay in one cluster.
    let identity = client.cluster_identity();
    gossip_ctl::show::add(&mut report.json, serde_json::json!({ "cluster_identity": identity }));
    Ok(global.print(out, &report)?)
}

async fn job_command(client: &Client, global: &Global, command: JobCommand) -> Result<Report, Failure> {
    let client = &global.reader(client);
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

/// Whether the flag is on the command line, which may be invalid. A variable does not count.
fn has_flag(line: &[std::ffi::OsString], flag: &str) -> bool {
    let words = line.iter().take_while(|word| *word != "--");
    words.filter_map(|word| word.to_str()?.split('=').next()).any(|name| name == flag)
}
