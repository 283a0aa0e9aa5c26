//! The audit log: events with the target `audit`, for denied requests and for the RPCs that the table marks as audited.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use gossip_core::coordination::TenantId;
use gossip_proto::errors::ErrorDetail;
use tonic::Status;

use super::context::AuthContext;

/// At most this many denials are logged per [`WINDOW`], so that an unauthorized caller cannot fill the disk.
const MAX_DENIALS: u32 = 100;
const WINDOW: Duration = Duration::from_secs(10);

/// The start of the current window, and its number of denials.
static DENIALS: Mutex<Option<(Instant, u32)>> = Mutex::new(None);

/// What a request acts on, before validation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Resource<'a> {
    pub tenant: &'a str,
    pub run: &'a str,
    pub op_id: &'a str,
}

impl<'a> Resource<'a> {
    /// A whole tenant.
    pub fn tenant(tenant: &'a str) -> Self {
        Resource { tenant, ..Resource::default() }
    }

    /// Tenant, run and op id, truncated to the length of a valid name.
    fn fields(self) -> [&'a str; 3] {
        [self.tenant, self.run, self.op_id].map(|name| truncate(name, TenantId::MAX))
    }
}

fn truncate(text: &str, characters: usize) -> &str {
    text.char_indices().nth(characters).map_or(text, |(end, _)| &text[..end])
}

/// Logs an event with the fields that identify the caller and the resource.
macro_rules! event {
    ($level:ident, $context:ident, $resource:ident, $($fields:tt)*) => {{
        let [tenant, run, op_id] = $resource.fields();
        let from = $context.caller.address.map(|address| address.to_string()).unwrap_or_default();
        let via = $context.forwarded.as_ref().map(|forwarded| &forwarded.by[..]);
        tracing::$level!(
            target: "audit",
            who = %$context.principal, subject = $context.subject(), %from, via, call = $context.rule.call, tenant, run, op_id,
            $($fields)*, "audit"
        );
    }};
}

/// Logs the outcome of a request, if its RPC is audited. `what` describes the operation.
pub fn completed(context: &AuthContext, what: &str, resource: Resource<'_>, error: Option<&Status>) {
    if !context.rule.audited {
        return;
    }
    let outcome = error.map_or_else(|| "OK".to_owned(), |status| ErrorDetail::from_status(status).reason);
    // Denials are already logged, and the leader logs a redirected request.
    if !matches!(&outcome[..], "UNAUTHENTICATED" | "FORBIDDEN" | "NOT_LEADER") {
        event!(info, context, resource, what, outcome);
    }
}

/// Counts and logs a denied request.
pub(super) fn denied(context: &AuthContext, resource: Resource<'_>, reason: &'static str, why: &str) {
    metrics::counter!("gossip_refused_callers_total", "reason" => reason).increment(1);
    log_denial(context, resource, reason, why);
}

/// Logs a denied request without counting it.
pub(super) fn log_denial(context: &AuthContext, resource: Resource<'_>, reason: &'static str, why: &str) {
    let count = {
        let mut denials = DENIALS.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let (start, before) = denials.filter(|(start, _)| now - *start < WINDOW).unwrap_or((now, 0));
        denials.insert((start, before.saturating_add(1))).1
    };
    if count <= MAX_DENIALS {
        event!(warn, context, resource, outcome = reason, why = truncate(why, 1_000));
    }
    if count == MAX_DENIALS {
        tracing::warn!(target: "audit", "too many denied requests to log; gossip_refused_callers_total still counts them");
    }
}
