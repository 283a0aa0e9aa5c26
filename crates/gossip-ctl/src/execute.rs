//! Executes each group of subcommands, and prints its result.

use std::io::{self, Write};

use gossip_client::{Client, Consistency, RunInfo};

use crate::args::{LeaseCommand, NodeCommand, QuotaCommand, RunCall, ShardCommand, TenantCommand};
use crate::call::{self, Call};
use crate::failure::Failure;
use crate::global::Global;
use crate::{backup, certs, check, digest, init, outcome, quota, ranges, show};

impl NodeCommand {
    pub async fn execute(self, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
        match self {
            NodeCommand::Init => Ok(global.print(out, &init::init(&global.client()?).await?)?),
            NodeCommand::Status => print_status(&global.client()?, global, out).await,
            NodeCommand::Members => {
                let views = call::views(&global.client()?).await;
                global.print(out, &show::views(&views))?;
                Failure::check_responses(views)
            }
            NodeCommand::Cluster(command) => {
                call_and_print(&global.client()?, global, Call::Cluster(command), out).await
            }
            NodeCommand::Digest => digest::compare(&global.client()?, global, out).await,
            NodeCommand::Check(command) => {
                let (report, is_fast) = check::check(&global.client()?, &command).await?;
                global.print(out, &report)?;
                is_fast.then_some(()).ok_or(Failure::TooSlow)
            }
            NodeCommand::Backup { file } => backup::backup(&global.client()?, global, &file, out).await,
            NodeCommand::Certs(command) => certs::certs(global, &command, out),
        }
    }
}

impl TenantCommand {
    pub async fn execute(self, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
        let client = global.client()?;
        match self {
            TenantCommand::Tenants => call_and_print(&client, global, Call::Tenants, out).await,
            TenantCommand::Quota { command } => {
                let client = global.reader(&client);
                let op = global.op_id(&client);
                let report = match command {
                    Some(QuotaCommand::Set(change)) => outcome::mutate(op, quota::set(&client, op, change)).await?,
                    None => outcome::with_index(quota::show(&client, global.consistency())).await?,
                };
                Ok(global.print(out, &report)?)
            }
        }
    }
}

impl RunCall {
    pub async fn execute(self, client: &Client, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
        call_and_print(client, global, Call::Run(self), out).await
    }
}

impl ShardCommand {
    pub async fn execute(self, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
        check_ranges(&self, global)?;
        call_and_print(&global.client()?, global, Call::Shard(self), out).await
    }
}

impl LeaseCommand {
    pub async fn execute(self, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
        call_and_print(&global.client()?, global, Call::Lease(self), out).await
    }
}

async fn print_status(client: &Client, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    let (nodes, views) = futures::join!(call::statuses(client), call::views(client));

    let first = nodes.iter().find(|(_, status)| status.as_ref().is_ok_and(|status| !status.loading));
    let informant = show::informant(&nodes).map(|(endpoint, _)| endpoint);
    let view =
        informant.or(first.map(|(endpoint, _)| endpoint.as_str())).and_then(|endpoint| show::view_at(endpoint, &views));

    global.print(out, &show::statuses(&nodes, view.as_ref()))?;
    Failure::check_responses(nodes)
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
    let op = global.op_id(client);
    let report = call::call(client, global, op, call).await;
    let report =
        report.map_err(|(error, is_mutation)| Failure::Call { error: error.into(), op: is_mutation.then_some(op) })?;
    Ok(global.print(out, &report)?)
}

/// Prints a run's changes until it ends. Returns its last state.
pub async fn watch(
    client: &Client,
    global: &Global,
    run: &str,
    out: &mut dyn Write,
) -> Result<Option<RunInfo>, Failure> {
    let mut watch = client.watch_run(run);
    let mut last_printed = String::new();
    let mut is_pool = None;
    let mut last = None;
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
            global.print(out, &report)?;
            out.flush()?;
            last_printed = report.text;
        }
        last = Some(change.value);
    }
    Ok(last)
}
