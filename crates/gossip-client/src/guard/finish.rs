//! Completes or parks a shard.

use std::time::Duration;

use gossip_proto::errors::Again;
use tokio::time::sleep;

use super::LeaseGuard;
use crate::error::Error;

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

/// The retry delay.
const PAUSE: Duration = Duration::from_millis(100);

impl LeaseGuard {
    /// Completes or parks the shard, and retries while the lease lasts. Returns `false` if the lease was lost first.
    /// A reason over 1 KiB is truncated.
    ///
    /// # Errors
    /// Any error that a retry cannot fix.
    ///
    /// # Cancellation
    /// As for [`LeaseGuard::complete`].
    pub async fn finish(&self, how: Finish) -> Result<bool, Error> {
        let op = self.client.op_id();
        let how = match how {
            Finish::Complete => None,
            Finish::Park(reason) => Some(shortened_reason(reason)),
        };
        loop {
            let outcome = match &how {
                None => self.complete(op, None).await,
                Some(reason) => self.park(op, reason).await,
            };
            match outcome {
                Ok(()) => return Ok(true),
                Err(_) if self.check().is_err() => return Ok(false),
                Err(error) if error.again() == Again::No => return Err(error),
                Err(_) => sleep(PAUSE).await,
            }
        }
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
