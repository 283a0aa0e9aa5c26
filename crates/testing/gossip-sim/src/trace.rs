//! A fingerprint of all events of a run, and optionally a readable trace.

use std::fmt::Write;

use gossip_testkit::rng::mix;

use crate::time::Nanos;

/// Records the events of a run.
#[derive(Debug)]
pub struct Trace {
    fingerprint: u64,
    text: Option<String>,
}

impl Trace {
    /// Keeps text lines only if `readable` is set. The fingerprint is always computed.
    pub fn new(readable: bool) -> Self {
        Trace { fingerprint: 0, text: readable.then(String::new) }
    }

    /// Whether text lines are kept.
    pub fn is_readable(&self) -> bool {
        self.text.is_some()
    }

    /// Adds an event to the fingerprint. Cheap and always on.
    #[inline]
    pub fn mark(&mut self, now: Nanos, event: u64) {
        self.fingerprint = mix(self.fingerprint ^ now ^ event.rotate_left(40));
    }

    /// Adds a line. Its text is only built if lines are kept.
    #[inline]
    pub fn line(&mut self, now: Nanos, describe: impl FnOnce() -> String) {
        if let Some(text) = &mut self.text {
            let seconds = now / 1_000_000_000;
            let micros = now / 1_000 % 1_000_000;
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{seconds:>4}.{micros:06}  {}", describe());
        }
    }

    /// Identical runs have identical fingerprints.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// The text of the trace. It is empty unless the trace is readable.
    pub fn into_text(self) -> String {
        self.text.unwrap_or_default()
    }
}
