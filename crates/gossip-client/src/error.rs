//! The client's error type.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::fmt;
use std::time::Duration;

use gossip_proto::errors::{self, Again, ErrorDetail};
use tonic::{Code, ConnectError, Status};

use crate::reason::Reason;

/// The client could not connect, and sent nothing.
pub const UNREACHABLE: &str = "UNREACHABLE";
/// No response arrived before the deadline.
pub const DEADLINE: &str = "DEADLINE";
/// The connection broke, or the response did not come from gossip-rs.
pub const TRANSPORT: &str = "TRANSPORT";
/// The guard has lost the lease, so no further request was sent.
pub const LEASE_LOST: &str = "LEASE_LOST";

/// A failed call.
///
/// Match on [`Error::kind`], or on the name in [`Error::reason`]. The names are stable, and
/// [`Reason`] explains each one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The machine-readable reason, for example `LEASE_HELD`.
    pub reason: String,
    /// If `true`, no attempt of this call has changed anything, and none will. If `false`, the call may have taken
    /// effect, or still may. Repeat it with the same op id to find out. [`Client::work`](crate::Client::work) and
    /// [`Client::work_pool`](crate::Client::work_pool) return the error of their last step.
    pub definite: bool,
    /// How long to wait before retrying, if the service suggested a delay.
    pub retry_after: Option<Duration>,
    /// Details of the error. For example, `FENCE_MISMATCH` has the current `fence`.
    pub metadata: BTreeMap<String, String>,
    /// A human-readable description.
    pub message: String,
}

impl Error {
    /// An error raised by the client itself.
    pub(crate) fn own(reason: &str, definite: bool, message: impl Into<String>) -> Self {
        Error { reason: reason.into(), definite, retry_after: None, metadata: BTreeMap::new(), message: message.into() }
    }

    /// The error of a call whose earlier steps may have had an effect.
    pub(crate) fn indefinite_if(self, may_have_effect: bool) -> Self {
        Error { definite: self.definite && !may_have_effect, ..self }
    }

    /// Converts the status of a failed call to `address`.
    pub(crate) fn from_status(status: &Status, address: &str) -> Self {
        let detail = ErrorDetail::from_status(status);
        if detail.reason != TRANSPORT {
            return Error {
                reason: detail.reason,
                definite: detail.definite,
                retry_after: detail.retry_after,
                metadata: detail.metadata.into_iter().collect(),
                message: detail.message,
            };
        }
        if never_connected(status) {
            return Error::own(UNREACHABLE, true, format!("{address}: {}", cause(status)));
        }
        if detail.code == Code::Unimplemented {
            return Error::own(
                TRANSPORT,
                true,
                format!("{address} does not support this call: it runs an older build"),
            );
        }
        // tonic reports an expired timeout as "cancelled".
        let reason = match detail.code {
            Code::DeadlineExceeded | Code::Cancelled => DEADLINE,
            _ => TRANSPORT,
        };
        Error::own(reason, false, format!("{address}: {:?}: {}", detail.code, cause(status)))
    }

    /// The leader's `host:port`, if the node reported it.
    pub fn leader_address(&self) -> Option<&str> {
        self.metadata.get("leader-address").map(String::as_str).filter(|address| !address.is_empty())
    }

    /// The reason as an enum, for use in `match`.
    pub fn kind(&self) -> Reason {
        Reason::of(&self.reason)
    }

    /// Whether the lease used in this call is permanently lost.
    pub fn is_lease_lost(&self) -> bool {
        errors::reason(&self.reason).is_some_and(|row| row.lease_lost)
    }

    /// Whether the error is temporary, such as an election, a broken connection or overload. The same call with the
    /// same op id may succeed later.
    pub fn is_passing(&self) -> bool {
        self.again() != Again::No
    }

    /// Where the same request, with the same op id, should be retried.
    pub(crate) fn again(&self) -> Again {
        match errors::reason(&self.reason) {
            // The op id makes a retry safe, because the retry gets the original response.
            _ if !self.definite => Again::Elsewhere,
            None if matches!(&self.reason[..], UNREACHABLE | DEADLINE | TRANSPORT) => Again::Elsewhere,
            row => row.map_or(Again::No, |row| row.again),
        }
    }
}

/// Whether connecting failed, so that nothing was sent.
fn never_connected(status: &Status) -> bool {
    sources(status).any(|error| error.is::<ConnectError>())
}

/// Whether an established connection broke before the response. Only a failure of the transport has a source.
pub(crate) fn is_interrupted(status: &Status) -> bool {
    let is_request_reset = sources(status).filter_map(|error| error.downcast_ref()).any(h2::Error::is_reset);
    status.source().is_some() && !never_connected(status) && !is_request_reset
}

/// The root cause, such as "connection refused".
fn cause(status: &Status) -> String {
    sources(status).last().map_or_else(|| status.message().to_string(), ToString::to_string)
}

fn sources(status: &Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason, self.message)?;
        if !self.definite {
            f.write_str(" (the request may have taken effect)")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unimplemented_call_is_definite_and_names_the_node() {
        let error = Error::from_status(&Status::unimplemented(""), "n1:7000");
        assert!(error.definite && error.message.starts_with("n1:7000 does not support this call"), "{error}");
    }
}
