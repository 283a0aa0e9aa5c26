//! `gossip-verify list`: the workloads and nemeses, for people.

use gossip_check::report::{stderr, stdout};
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;

/// Prints the names to standard output, where scripts read them.
/// The description below each name goes to standard error.
pub(super) fn run() -> u8 {
    stdout::line("workloads (default nemesis):");
    for &kind in Kind::ALL {
        stdout::line(format_args!("  {:24} ({})", kind.name(), kind.default_nemesis().name()));
        stderr::line(format_args!("      {}", kind.description()));
    }
    stdout::line("nemeses:");
    for (_, row) in Nemesis::built_in() {
        if row.needs_old_bin {
            // Indented, because `test-all` does not include this nemesis.
            stdout::line(format_args!("    {} (with --old-bin)", row.name));
        } else if row.needs_jepsen {
            stdout::line(format_args!("    {} (only in Jepsen)", row.name));
        } else {
            stdout::line(format_args!("  {}", row.name));
        }
        let short = row.short.map(|short| format!(" Short name: {short}.")).unwrap_or_default();
        stderr::line(format_args!("      {}{short}", row.description));
    }
    0
}
