//! Completes or parks a shard.

use super::LeaseGuard;
use crate::call::flow::Class;
use crate::error::Error;
use crate::reason::Reason;

/// How the work on a shard ends.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finish {
    /// The whole shard has been processed.
    Complete,
    /// Park the shard with this reason, until an operator unparks it.
    Park(String),
}

/// The service rejects longer reasons.
const LONGEST_REASON: usize = 1_024;

impl LeaseGuard {
    /// Completes or parks the shard, and retries while the lease lasts. Returns `false` if the lease was lost first.
    /// A reason over 1 KiB is truncated.
    ///
    /// # Errors
    /// Any error that a retry cannot fix. An indefinite error if it is unknown whether the shard has ended. That is
    /// [`LEASE_LOST`](crate::LEASE_LOST) after an outage: continue with the next shard.
    ///
    /// # Cancellation
    /// As for [`LeaseGuard::complete`].
    pub async fn finish(&self, how: Finish) -> Result<bool, Error> {
        let Ok(client) = self.while_held(Class::Write) else { return Ok(false) };
        let op = client.op_id();
        let outcome = match how {
            Finish::Complete => self.end_with(client.complete(op, &self.run, self.lease(), None)).await,
            Finish::Park(reason) => {
                self.end_with(client.park(op, &self.run, self.lease(), &shortened_reason(reason))).await
            }
        };

        let Err(error) = outcome else { return Ok(true) };
        // After an attempt that took effect, the service would have replayed its response, unless the run is deleted.
        let is_decided = error.definite || error.is_lease_lost() && error.kind() != Reason::RunNotFound;
        if is_decided && self.check().is_err() { Ok(false) } else { Err(self.explain_loss(error)) }
    }
}

pub(crate) fn shortened_reason(mut reason: String) -> String {
    const MORE: &str = "…";
    if reason.len() > LONGEST_REASON {
        let fits = |at: &usize| reason.is_char_boundary(*at);
        let end = (0..=LONGEST_REASON - MORE.len()).rev().find(fits).unwrap_or_default();
        reason.truncate(end);
        reason.push_str(MORE);
    }
    reason
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        assert_eq!(shortened_reason("x".repeat(LONGEST_REASON)).len(), LONGEST_REASON);
        for text in ["ä".repeat(600), format!("x{}", "ä".repeat(600))] {
            let cut = shortened_reason(text);
            assert!(
                cut.ends_with("ä…") && cut.len() <= LONGEST_REASON && cut.len() > LONGEST_REASON - 5,
                "{}",
                cut.len()
            );
        }
    }
}
