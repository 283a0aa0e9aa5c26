//! Suppresses repeated log messages.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Debug)]
pub(crate) struct LogThrottle {
    /// The minimum interval between identical log messages with the same key.
    pause: Duration,
    last: BTreeMap<String, (String, Instant)>,
}

impl LogThrottle {
    pub(crate) fn every(pause: Duration) -> Self {
        LogThrottle { pause, last: BTreeMap::new() }
    }

    /// Whether to log `text` now. If so, it is recorded as logged.
    pub(crate) fn is_new(&mut self, subject: &str, text: &str) -> bool {
        let now = Instant::now();
        if self.last.get(subject).is_some_and(|(last, when)| last == text && now - *when < self.pause) {
            return false;
        }
        self.last.insert(subject.to_owned(), (text.to_owned(), now));
        true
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
