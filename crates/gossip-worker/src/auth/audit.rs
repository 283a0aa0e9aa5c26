//! Who did what that others will ask about: changes of members and of runs, and what was refused for want of a right. One event of the
//! log each, with the target `audit`. Renewals and checkpoints are not among them: they are the work itself.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use gossip_core::coordination::TenantId;
use gossip_proto::errors::ErrorDetail;
use tonic::Status;

use super::Pass;

/// What a change was of.
#[derive(Clone, Copy, Debug, Default)]
pub struct Subject<'a> {
    /// Whose runs.
    pub tenant: &'a str,
    /// Which of them.
    pub run: &'a str,
    /// Under which the change can be asked about.
    pub op_id: &'a str,
}

impl<'a> Subject<'a> {
    /// A tenant alone.
    pub fn tenant(tenant: &'a str) -> Self {
        Subject { tenant, ..Subject::default() }
    }

    /// Tenant, run and op id. They are not checked yet, so they are cut to what a valid name can have.
    fn fields(self) -> [&'a str; 3] {
        [self.tenant, self.run, self.op_id].map(|name| cut(name, TenantId::MAX))
    }
}

fn cut(text: &str, characters: usize) -> &str {
    text.char_indices().nth(characters).map_or(text, |(end, _)| &text[..end])
}

/// Tells of a change that was asked for, and what became of it.
pub fn changed(pass: &Pass, what: &str, subject: Subject<'_>, refusal: Option<&Status>) {
    let outcome = refusal.map_or_else(|| "OK".to_owned(), |status| ErrorDetail::from_status(status).reason);
    if matches!(&outcome[..], "UNAUTHENTICATED" | "FORBIDDEN" | "NOT_LEADER") {
        // Of a right it was told where it was refused, and of all else the leader tells.
        return;
    }
    let (who, subject_name, from) = pass.who();
    let [tenant, run, op_id] = subject.fields();
    tracing::info!(target: "audit", %who, subject = subject_name, %from, call = pass.call(), what, tenant, run, op_id, outcome, "audit");
}

/// So many refusals are told of in each [`SPAN`]: whoever has no right must not fill the disk.
const MOST: u32 = 100;
const SPAN: Duration = Duration::from_secs(10);

/// When the span began, and how many were refused in it.
static REFUSED: Mutex<Option<(Instant, u32)>> = Mutex::new(None);

/// Tells of a call that was refused for want of a right.
pub(super) fn refused(pass: &Pass, subject: Subject<'_>, reason: &'static str, why: &str) {
    metrics::counter!("gossip_refused_callers_total", "reason" => reason).increment(1);
    let count = {
        let mut refused = REFUSED.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let now = Instant::now();
        let (began, before) = refused.filter(|(began, _)| now - *began < SPAN).unwrap_or((now, 0));
        *refused = Some((began, before.saturating_add(1)));
        before + 1
    };
    if count <= MOST {
        let (who, subject_name, from) = pass.who();
        let (call, [tenant, run, op_id], why) = (pass.call(), subject.fields(), cut(why, 1_000));
        tracing::warn!(target: "audit", %who, subject = subject_name, %from, call, tenant, run, op_id, outcome = reason, why, "audit");
    }
    if count == MOST {
        tracing::warn!(target: "audit", "many calls are refused: the next ones are only counted, in gossip_refused_callers_total");
    }
}
