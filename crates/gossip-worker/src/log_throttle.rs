//! What the log said last, so that it does not repeat itself all the time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Debug)]
pub(crate) struct LogThrottle {
    /// Between two equal lines about one subject.
    pause: Duration,
    last: BTreeMap<String, (String, Instant)>,
}

impl LogThrottle {
    pub(crate) fn every(pause: Duration) -> Self {
        LogThrottle { pause, last: BTreeMap::new() }
    }

    /// Whether `text` is worth a line about `subject` now. It counts as said from then on.
    pub(crate) fn is_new(&mut self, subject: &str, text: &str) -> bool {
        let now = Instant::now();
        if self.last.get(subject).is_some_and(|(last, when)| last == text && now - *when < self.pause) {
            return false;
        }
        self.last.insert(subject.to_owned(), (text.to_owned(), now));
        true
    }

    /// The subject is in order again: what is said next is new.
    pub(crate) fn forget(&mut self, subject: &str) {
        self.last.remove(subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_repeated_once_it_is_old_or_after_another_one() {
        let mut said = LogThrottle::every(Duration::from_secs(60));
        assert!(said.is_new("n1", "refused") && said.is_new("n2", "refused"));
        assert!(!said.is_new("n1", "refused"));
        assert!(said.is_new("n1", "gone") && said.is_new("n1", "refused"));
        said.forget("n1");
        assert!(said.is_new("n1", "refused") && !said.is_new("n2", "refused"));
        let mut said = LogThrottle::every(Duration::ZERO);
        assert!(said.is_new("n1", "refused") && said.is_new("n1", "refused"));
    }
}
