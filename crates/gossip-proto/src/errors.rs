//! The table of error reasons, and the wire format of errors.
//!
//! An error is a `google.rpc.Status`. Its `ErrorInfo` has the reason, the domain [`DOMAIN`] and metadata.
//! It has a `RetryInfo` if waiting helps, and a `BadRequest` if a field is invalid.
//! After a *definite* error, the request has changed nothing and never will.
//! An error without details, such as a broken connection, is indefinite.

use std::collections::HashMap;
use std::time::Duration;

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// The domain of our `ErrorInfo`s.
pub const DOMAIN: &str = "gossip-rs";

/// The size limit for a message, in bytes. Headers carry up to three encoded copies of it,
/// and many libraries accept only 8 KiB of headers. A longer message would look like a broken connection.
const MAX_MESSAGE: usize = 1_000;

/// Shortens a long message by removing its middle.
fn shortened(message: String) -> String {
    if message.len() <= MAX_MESSAGE {
        return message;
    }
    let boundary = |from: usize| (from..).find(|at| message.is_char_boundary(*at)).unwrap_or(message.len());
    let head = boundary(MAX_MESSAGE * 3 / 4);
    let tail = boundary(message.len() - MAX_MESSAGE / 5);
    format!("{} … {}", &message[..head], &message[tail..])
}

/// A row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The stable name, for example `LEASE_HELD`.
    pub name: &'static str,
    /// The gRPC status code.
    pub code: Code,
    /// Whether the error is definite. `None` if that varies from case to case.
    pub definite: Option<bool>,
    /// Whether a writer that gets this error has permanently lost its lease.
    pub lease_lost: bool,
    /// Where the same request, with the same op id, may still succeed.
    pub again: Again,
    /// The error's description or remedy, for the documentation.
    pub advice: &'static str,
}

/// Where a rejected request may still succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Again {
    /// Do not retry automatically: the caller has to decide.
    No,
    /// Retry at the leader.
    AtLeader,
    /// Retry at another node.
    Elsewhere,
    /// Retry at the same node, later.
    Later,
}

const fn row(name: &'static str, code: Code, definite: Option<bool>, advice: &'static str) -> Reason {
    Reason { name, code, definite, lease_lost: false, again: Again::No, advice }
}

impl Reason {
    const fn lease_lost(self) -> Self {
        Reason { lease_lost: true, ..self }
    }

    const fn again(self, again: Again) -> Self {
        Reason { again, ..self }
    }
}

const YES: Option<bool> = Some(true);
const NO: Option<bool> = Some(false);

/// All reasons, in the order of their protobuf numbers.
///
/// Add new rows at the end. Then run `UPDATE_ERRORS=1 cargo test -p gossip-proto` to regenerate `errors.proto`,
/// the client's `Reason` and the table in `docs/reference/errors.md`.
pub const REASONS: &[Reason] = &[
    row("INVALID_ARGUMENT", Code::InvalidArgument, YES, "fix the field that `field` names"),
    row(
        "LIMIT_EXCEEDED",
        Code::ResourceExhausted,
        YES,
        "ask for at most `max`. At a quota, delete ended runs or raise it",
    ),
    row("OP_ID_CONFLICT", Code::AlreadyExists, YES, "use a new op id for each new request"),
    row("RUN_NOT_FOUND", Code::NotFound, YES, "check the tenant and run. After a retried delete, this means success")
        .lease_lost(),
    row("RUN_EXISTS", Code::AlreadyExists, YES, "choose another name, or use the existing run"),
    row("RUN_NOT_OPEN", Code::FailedPrecondition, YES, "register shards before you start the run"),
    row("RUN_NOT_STARTED", Code::FailedPrecondition, YES, "start the run"),
    row("RUN_ENDED", Code::FailedPrecondition, YES, "stop working on this run").lease_lost(),
    row("RUN_UNFINISHED", Code::FailedPrecondition, YES, "finish or unpark the shards, or fail or cancel the run"),
    row("RUN_NOT_ENDED", Code::FailedPrecondition, YES, "end the run before deleting it"),
    row("SHARD_NOT_FOUND", Code::NotFound, YES, "check the shard's name").lease_lost(),
    row("SHARD_EXISTS", Code::AlreadyExists, YES, "choose another name"),
    row("SHARD_OVERLAP", Code::InvalidArgument, YES, "register ranges that share no key"),
    row("SHARD_TERMINAL", Code::FailedPrecondition, YES, "stop working on this shard").lease_lost(),
    row("SHARD_PARKED", Code::FailedPrecondition, YES, "take another shard, or unpark this one").lease_lost(),
    row("SHARD_NOT_PARKED", Code::FailedPrecondition, YES, "nothing to do"),
    row("LEASE_HELD", Code::Unavailable, YES, "wait, queue, or take another shard"),
    row("NO_SHARD_FREE", Code::Unavailable, YES, "wait for the retry delay, or queue"),
    row("FENCE_MISMATCH", Code::Aborted, YES, "stop working and acquire again").lease_lost(),
    row("LEASE_EXPIRED", Code::Aborted, YES, "stop working and acquire again").lease_lost(),
    row("NOT_OWNER", Code::PermissionDenied, YES, "send the worker id that acquired the lease").lease_lost(),
    row("CURSOR_REGRESSION", Code::OutOfRange, YES, "only move the cursor forward"),
    row("CURSOR_OUT_OF_RANGE", Code::OutOfRange, YES, "stay inside the shard's range, which a split may have reduced"),
    row("SPLIT_POINT_INVALID", Code::InvalidArgument, YES, "cut inside the range and beyond the cursor"),
    row("NOT_LEADER", Code::Unavailable, YES, "follow `leader-address` if present, or try another node")
        .again(Again::AtLeader),
    row("OVERLOADED", Code::ResourceExhausted, YES, "wait for the retry delay").again(Again::Later),
    row("LEADERSHIP_LOST", Code::Unavailable, NO, "the leader changed during the request").again(Again::Elsewhere),
    row(
        "TIMEOUT",
        Code::DeadlineExceeded,
        None,
        "a leadership transfer took too long, or the request did not arrive in full",
    )
    .again(Again::Later),
    row("READ_UNCONFIRMED", Code::Unavailable, YES, "no majority confirmed the read").again(Again::Elsewhere),
    row(
        "CHANGE_IN_PROGRESS",
        Code::FailedPrecondition,
        YES,
        "another membership change is running, or a new leader is still contacting its peers",
    )
    .again(Again::Later),
    row("BAD_CHANGE", Code::InvalidArgument, YES, "fix the field that `field` names"),
    row("STOPPING", Code::Unavailable, YES, "the node is shutting down").again(Again::Elsewhere),
    row("CLUSTER_MISMATCH", Code::FailedPrecondition, YES, "the address belongs to another cluster"),
    row("NODE_REMOVED", Code::FailedPrecondition, YES, "stop this node"),
    row(
        "NODE_REPLACED",
        Code::FailedPrecondition,
        YES,
        "this node lost its data. Run `gossipctl replace` and start it with an empty folder",
    ),
    row("LEVEL_UNKNOWN", Code::FailedPrecondition, YES, "start the node with a newer build"),
    row("UNAUTHENTICATED", Code::Unauthenticated, YES, "present a valid certificate or token"),
    row("FORBIDDEN", Code::PermissionDenied, YES, "ask an operator for the role that the message names"),
    row("LEVEL_TOO_LOW", Code::FailedPrecondition, YES, "upgrade and start every node, without `--hold-level`"),
    row("WRONG_RUN_KIND", Code::FailedPrecondition, YES, "use the calls for pools on pools, and only there"),
];

/// The row with this name.
pub fn reason(name: &str) -> Option<&'static Reason> {
    REASONS.iter().find(|r| r.name == name)
}

/// A decoded error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorDetail {
    /// The reason's name, or `TRANSPORT` if the status had no details.
    pub reason: String,
    /// The gRPC status.
    pub code: Code,
    /// A human-readable description.
    pub message: String,
    /// Whether it is certain that the request has not changed anything and never will.
    pub definite: bool,
    /// Wait this long before trying again.
    pub retry_after: Option<Duration>,
    /// Details that depend on the reason: `field`, `leader`, `leader-address`, `fence`, ...
    pub metadata: HashMap<String, String>,
}

impl ErrorDetail {
    /// Creates an error with this reason.
    ///
    /// # Panics
    /// If the table has no such reason, which is a bug.
    pub fn new(name: &str, message: impl Into<String>) -> Self {
        let row = reason(name).unwrap_or_else(|| panic!("{name} is not in the table of error reasons"));
        ErrorDetail {
            reason: row.name.into(),
            code: row.code,
            message: message.into(),
            definite: row.definite.unwrap_or(false),
            retry_after: None,
            metadata: HashMap::new(),
        }
    }

    /// Sets whether the error is definite, for a reason where that varies.
    #[must_use]
    pub fn definite(mut self, definite: bool) -> Self {
        self.definite = definite;
        self
    }

    /// Adds a metadata entry.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl ToString) -> Self {
        self.metadata.insert(key.into(), value.to_string());
        self
    }

    /// Sets the suggested retry delay.
    #[must_use]
    pub fn retry_after(mut self, delay: Duration) -> Self {
        self.retry_after = Some(delay);
        self
    }

    /// Encodes the error.
    pub fn into_status(self) -> Status {
        let message = shortened(self.message);
        let mut metadata = self.metadata;
        metadata.insert("definite".into(), self.definite.to_string());
        let mut details = ErrorDetails::new();
        if let Some(delay) = self.retry_after {
            details.set_retry_info(Some(delay));
        }
        if let Some(field) = metadata.get("field") {
            details.add_bad_request_violation(field.clone(), message.clone());
        }
        let is_final = reason(&self.reason).is_some_and(|row| row.again == Again::No);
        details.set_error_info(self.reason, DOMAIN, metadata);
        let mut status = Status::with_error_details(self.code, message, details);
        // A channel's retry policy would repeat the request, and so multiply its wait.
        if is_final && self.code == Code::Unavailable {
            status.metadata_mut().insert("grpc-retry-pushback-ms", MetadataValue::from_static("-1"));
        }
        status
    }

    /// Decodes an error. A status without our details is always indefinite, because the request may have been applied.
    pub fn from_status(status: &Status) -> Self {
        let details = status.get_error_details();
        let base = ErrorDetail {
            reason: "TRANSPORT".into(),
            code: status.code(),
            message: status.message().into(),
            definite: false,
            retry_after: details.retry_info().and_then(|info| info.retry_delay),
            metadata: HashMap::new(),
        };
        match details.error_info() {
            Some(info) if info.domain == DOMAIN => {
                let mut metadata = info.metadata.clone();
                let definite = metadata.remove("definite").is_some_and(|text| text == "true");
                ErrorDetail { reason: info.reason.clone(), definite, metadata, ..base }
            }
            _ => base,
        }
    }
}

/// An indefinite `INTERNAL` error, for a bug or a system failure.
/// It carries details so that the server does not mistake it for a request that failed to decode.
pub fn broken(message: impl Into<String>) -> Status {
    let message = shortened(message.into());
    let details = ErrorDetails::with_debug_info(Vec::new(), message.clone());
    Status::with_error_details(Code::Internal, message, details)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_internal_error_is_indefinite_and_has_details() {
        let status = broken("the disk is gone");
        assert!(!status.details().is_empty());
        let decoded = ErrorDetail::from_status(&status);
        assert_eq!(
            (decoded.code, decoded.definite, decoded.message.as_str()),
            (Code::Internal, false, "the disk is gone")
        );
    }

    #[test]
    fn an_error_survives_the_wire() {
        for row in REASONS {
            let sent =
                ErrorDetail::new(row.name, "why").with("field", "lease_ms").retry_after(Duration::from_millis(70));
            let decoded = ErrorDetail::from_status(&sent.clone().into_status());
            assert_eq!(decoded, sent);
        }
    }

    #[test]
    fn a_message_that_quotes_long_input_fits_into_headers() {
        for unit in ["x", "ü", "\u{1f980}"] {
            let problem = format!("{:?} must be shorter", unit.repeat(100_000));
            let status = ErrorDetail::new("INVALID_ARGUMENT", problem).with("field", "run").into_status();
            let mut headers = tonic::metadata::MetadataMap::new().into_headers();
            status.add_header(&mut headers).unwrap();
            let bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
            assert!(bytes < 8 << 10, "{bytes}");
            let decoded = ErrorDetail::from_status(&status);
            assert!(
                decoded.message.starts_with('"') && decoded.message.ends_with(" must be shorter"),
                "{}",
                decoded.message
            );
        }
    }

    #[test]
    fn a_status_without_details_is_indefinite() {
        for code in [Code::Unavailable, Code::InvalidArgument, Code::NotFound, Code::Unknown] {
            let decoded = ErrorDetail::from_status(&Status::new(code, "connection refused"));
            assert!(!decoded.definite);
            assert_eq!(decoded.reason, "TRANSPORT");
        }
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<_> = REASONS.iter().map(|r| r.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), REASONS.len());
    }
}
