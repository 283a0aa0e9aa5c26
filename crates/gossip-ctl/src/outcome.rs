//! Attaches op ids to the results of commands.

use gossip_client::{Error, OpId};
use serde_json::json;

use super::show::{self, Report};

/// An error, and whether the command can be repeated with its op id to learn the outcome.
pub(super) type Failed = (Error, bool);

pub(super) fn read(error: Error) -> Failed {
    (error, false)
}

pub(super) fn mutation(error: Error) -> Failed {
    (error, true)
}

/// Adds a mutation's op id to its report.
pub(super) fn under(op: OpId, mut report: Report) -> Report {
    show::add(&mut report.json, json!({ "op_id": op.to_string() }));
    report
}
