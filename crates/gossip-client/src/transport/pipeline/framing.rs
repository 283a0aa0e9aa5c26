//! Decides how many renewals share an HTTP/2 frame.
//!
//! A node reads only whole frames, so on a narrow link a large frame looks like silence. On a fast link,
//! small frames spread a burst over more syncs. A burst therefore fills its frames only as far as the
//! link has proved to be fast.

use std::time::Duration;

/// About 1 KiB.
const RENEWALS_PER_SMALL_FRAME: u64 = 12;

const QUICK_RESPONSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Framing {
    /// The most calls that were ahead of a renewal with a quick response, since the last slow one.
    quick_burst: usize,
    renewals: u64,
}

impl Framing {
    /// Whether the next renewal starts a new frame.
    pub(super) fn starts_frame(&mut self, calls_ahead: usize) -> bool {
        self.renewals += 1;
        // Bursts vary in size.
        calls_ahead >= 2 * self.quick_burst && self.renewals.is_multiple_of(RENEWALS_PER_SMALL_FRAME)
    }

    pub(super) fn answered(&mut self, calls_ahead: usize, latency: Duration) {
        self.quick_burst = if latency < QUICK_RESPONSE { self.quick_burst.max(calls_ahead) } else { 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a burst over a link that takes `each` for a renewal. Returns the number of small frames.
    fn small_frames(framing: &mut Framing, renewals: usize, each: Duration) -> usize {
        let frames = (0..renewals).filter(|ahead| framing.starts_frame(*ahead)).count();
        (0..renewals).for_each(|ahead| framing.answered(ahead, each * ahead as u32));
        frames
    }

    #[test]
    fn frames_are_large_only_while_the_link_is_fast() {
        let fast = Duration::from_micros(20);
        let narrow = Duration::from_millis(5);
        let mut framing = Framing::default();

        let frames = [fast, fast, narrow, narrow, fast, fast].map(|each| small_frames(&mut framing, 240, each));
        assert_eq!(frames, [20, 0, 0, 20, 20, 0]);
    }

    #[test]
    fn a_few_quick_renewals_do_not_prove_that_the_link_is_fast() {
        let narrow = Duration::from_millis(5);
        let mut framing = Framing::default();

        small_frames(&mut framing, 3, narrow);
        assert_eq!(small_frames(&mut framing, 240, narrow), 20);
    }
}
