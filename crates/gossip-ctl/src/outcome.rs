//! Attaches op ids and log indexes to the results of commands.

use gossip_client::{Error, OpId, with_place};
use serde_json::json;

use super::failure::Failure;
use super::show::{self, Report};

/// An error, and whether the command can be repeated with its op id to learn the outcome.
pub(super) type Failed = (Error, bool);

pub(super) fn read(error: Error) -> Failed {
    (error, false)
}

pub(super) fn mutation(error: Error) -> Failed {
    (error, true)
}

/// Sends one mutation, and adds its op id and log index to the report.
pub async fn mutate(op: OpId, request: impl Future<Output = Result<Report, Error>>) -> Result<Report, Failure> {
    let report = with_index(request).await.map_err(|error| Failure::Call { error: error.into(), op: Some(op) })?;
    Ok(under(op, report))
}

/// Adds the request's log index to its report.
pub async fn with_index<E>(request: impl Future<Output = Result<Report, E>>) -> Result<Report, E> {
    let (report, place) = with_place(request).await;
    let mut report = report?;
    if let Some(place) = place {
        // Print the index at which the mutation took effect, which stays the same when a retry gets the stored
        // response.
        let index = if place.effect_index > 0 { place.effect_index } else { place.index };
        show::add(&mut report.json, json!({ "index": index }));
    }
    Ok(report)
}

/// Adds a mutation's op id to its report.
pub(super) fn under(op: OpId, mut report: Report) -> Report {
    show::add(&mut report.json, json!({ "op_id": op.to_string() }));
    report
}
