//! Waits for conditions, so that no test depends on the machine's speed.

use std::time::{Duration, Instant};

/// A timeout that suffices even on a busy machine.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until a condition holds. `what` describes it for the timeout message.
///
/// # Panics
/// It does not hold within [`TEST_TIMEOUT`].
#[track_caller]
pub fn until(what: &str, holds: impl FnMut() -> bool) {
    assert!(holds_in_time(holds), "{what}: not within {TEST_TIMEOUT:?}");
}

pub(crate) fn holds_in_time(mut holds: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !holds() {
        if Instant::now() > deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    true
}
