//! The entry point for the fuzz target of result files.

use std::path::Path;

use super::{description, write};

/// A job's results in each output format, read without a cluster.
pub fn results(root: &Path, tenant: &str, run: &str) -> Option<Vec<u8>> {
    let (expected, stored) = description::find(root, tenant, run).ok()??;
    let mut printed = Vec::new();
    let mut next_item = 0;
    let found = stored.read(expected.items, &expected.not_done, |record, output| {
        assert!(record.items.start >= next_item, "an item has two results");
        next_item = record.items.end;
        for (raw, json) in [(false, false), (false, true), (true, false)] {
            write(record, output, raw, json, &mut printed).expect("a verified output can be read");
        }
    });
    let _ = expected.check(&found.ok()?, run, root);
    Some(printed)
}
