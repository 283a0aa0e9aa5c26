//! Suppresses repeated log messages.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Subjects may come from the network, so their number is limited. Messages about further ones are suppressed.
const MAX_SUBJECTS: usize = 64;

#[derive(Debug)]
pub(crate) struct LogThrottle {
    /// The minimum interval between identical log messages with the same key.
    pause: Duration,
    last: BTreeMap<String, (String, Instant)>,
}

impl Default for LogThrottle {
    fn default() -> Self {
        LogThrottle::every(Duration::from_secs(60))
    }
}

impl LogThrottle {
    pub(crate) fn every(pause: Duration) -> Self {
        LogThrottle { pause, last: BTreeMap::new() }
    }

    pub(crate) fn daily() -> Self {
        LogThrottle::every(Duration::from_secs(24 * 60 * 60))
    }

    /// Whether to log `text` now. If so, it is recorded as logged.
    pub(crate) fn is_new(&mut self, subject: &str, text: &str) -> bool {
        let now = Instant::now();
        self.last.retain(|_, (_, when)| now - *when < self.pause);
        if self.last.get(subject).map_or(self.last.len() >= MAX_SUBJECTS, |(last, _)| last == text) {
            return false;
        }
        self.last.insert(subject.to_owned(), (text.to_owned(), now));
        true
    }

    /// Like [`Self::is_new`], for a message that is a repetition even if its text has changed.
    pub(crate) fn is_due(&mut self, subject: &str) -> bool {
        self.is_new(subject, "")
    }

    /// Call this after a recovery, so that the next error is logged at once.
    pub(crate) fn forget(&mut self, subject: &str) {
        self.last.remove(subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_subjects_is_limited() {
        let mut throttle = LogThrottle::default();
        assert_eq!((0..1_000).filter(|subject| throttle.is_due(&subject.to_string())).count(), MAX_SUBJECTS);
    }

    #[test]
    fn a_line_is_repeated_once_it_is_old_or_after_another_one() {
        let mut throttle = LogThrottle::every(Duration::from_secs(60));
        assert!(throttle.is_new("n1", "refused") && throttle.is_new("n2", "refused"));
        assert!(!throttle.is_new("n1", "refused"));
        assert!(throttle.is_new("n1", "gone") && throttle.is_new("n1", "refused"));
        throttle.forget("n1");
        assert!(throttle.is_new("n1", "refused") && !throttle.is_new("n2", "refused"));
        let mut throttle = LogThrottle::every(Duration::ZERO);
        assert!(throttle.is_new("n1", "refused") && throttle.is_new("n1", "refused"));
    }
}
