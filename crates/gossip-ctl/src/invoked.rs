//! The first word of every command that a message suggests.

use std::fmt;

/// Displays as this program was invoked, so that the command can be pasted even if the program is not on `PATH`.
pub(crate) const GOSSIPCTL: Invoked = Invoked;

pub(crate) struct Invoked;

impl fmt::Display for Invoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&gossip_flags::invocation("gossipctl"))
    }
}
