//! `run create`: creates a plain run, a job or a pool, and sets its retention.

use std::io::{self, Write};
use std::time::Duration;

use gossip_client::{Client, Error, OpId, Reason};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report};
use gossip_ctl::{outcome, quota};
use serde_json::json;

use crate::args::Create;
use crate::{job, pool};

pub(crate) async fn create(client: &Client, op: OpId, args: Create, is_json: bool) -> Result<Report, Failure> {
    let Create { run, metadata, input, encoding, csv_options, pool, retain } = args;
    if let Some(retention) = retain {
        check_retention(client, retention).await?;
    }

    let mut report = if pool {
        pool::items::create(client, op, &run, metadata, input.lines.as_deref(), encoding).await?
    } else if input.is_given() {
        job::create::create(client, &run, &input, encoding, &csv_options, metadata).await?
    } else {
        outcome::mutate(op, async { Ok(show::run(&client.create_run(op, &run, metadata.into_bytes()).await?)) }).await?
    };

    if let Some(retention) = retain {
        client.set_run_retention(client.op_id(), &run, Some(retention)).await.map_err(|error| {
            let time = humantime::format_duration(retention);
            let message = format!(
                "{}. {run} was created; set its retention with `{GOSSIPCTL} run retain {run} '{time}'`",
                error.message
            );
            // The command as a whole has changed something.
            Error { message, definite: false, ..error }
        })?;
        show::add(&mut report.json, json!({ "retention_ms": retention.as_millis() as u64 }));
    }

    let warnings = quota::warnings(client).await;
    // With --json, stderr is reserved for the error object.
    for warning in warnings.iter().filter(|_| !is_json) {
        let _ = writeln!(io::stderr(), "gossipctl: {warning}");
    }
    if !warnings.is_empty() {
        show::add(&mut report.json, json!({ "warnings": warnings }));
    }
    Ok(report)
}

/// Tries the request on a run that does not exist, so that a cluster that would refuse it does so
/// before anything is created.
async fn check_retention(client: &Client, retention: Duration) -> Result<(), Error> {
    let op = client.op_id();
    match client.set_run_retention(op, &op.to_string(), Some(retention)).await {
        Err(error) if error.kind() != Reason::RunNotFound => Err(Error { definite: true, ..error }),
        _ => Ok(()),
    }
}
