//! The commands that describe this build: `list` for people, and `catalog` and `contract` for the Jepsen suite.

use std::path::Path;

use gossip_check::faults::{Effect, Fault};
use gossip_check::history::Value;
use gossip_check::report::{stderr, stdout};

use super::refuse;
use crate::faults::schedule::Nemesis;
use crate::load::workload::Kind;

/// Prints the names to standard output, where scripts read them.
/// The description below each name goes to standard error.
pub(super) fn list() -> u8 {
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

/// The nemeses, the faults that a schedule can contain, and the workloads.
pub(super) fn catalog() -> Value {
    let nemeses = Nemesis::built_in().map(|(_, row)| {
        Value::map([("name", row.name), ("description", row.description)])
            .with("short", row.short)
            .with("needs-old-bin?", row.needs_old_bin)
    });
    let faults = Fault::scheduled().map(|fault| {
        Value::map([("name", fault.name())])
            .with("start", Value::keyword(fault.start()))
            .with("stop", keywords([fault.stop()]))
            .with("effects", keywords(fault.effects().iter().map(|effect| effect.name())))
    });
    let workloads = Kind::ALL.iter().map(|kind| {
        let nemesis = kind.default_nemesis().name();
        Value::map([("name", kind.name()), ("description", kind.description()), ("default-nemesis", &*nemesis)])
    });
    Value::map([
        ("nemeses", Value::Vec(nemeses.collect())),
        ("faults", Value::Vec(faults.collect())),
        ("declarable-effects", keywords(Effect::DECLARABLE.map(Effect::name))),
        ("workloads", Value::Vec(workloads.collect())),
    ])
}

fn keywords(names: impl IntoIterator<Item = &'static str>) -> Value {
    Value::Set(names.into_iter().map(Value::keyword).collect())
}

/// Writes the protobuf `FileDescriptorSet` of the service, with its imports.
pub(super) fn contract(file: &Path) -> u8 {
    match std::fs::write(file, gossip_proto::FILE_DESCRIPTOR_SET) {
        Ok(()) => 0,
        Err(error) => refuse(&format!("writing {}: {error}", file.display())),
    }
}
