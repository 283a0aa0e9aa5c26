//! The commands that describe this build to the Jepsen suite: `catalog` and `contract`.

use std::path::Path;

use gossip_check::faults::{Effect, Fault};
use gossip_check::history::Value;
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;

use crate::exit::refuse;

/// The nemeses, the faults that a schedule can contain, and the workloads.
pub(crate) fn catalog() -> Value {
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
pub(crate) fn contract(file: &Path) -> u8 {
    match std::fs::write(file, gossip_proto::FILE_DESCRIPTOR_SET) {
        Ok(()) => 0,
        Err(error) => refuse(&format!("writing {}: {error}", file.display())),
    }
}
