//! The names of the workloads and nemeses that each tier can run.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context, Result};
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;

const CLOJURE_SOURCES: &str = "jepsen/gossip-rs/src/gossip_rs";

/// Workloads and nemeses that can be paired freely. That excludes the upgrade.
#[derive(Debug)]
pub(crate) struct Suite {
    pub(crate) workloads: Vec<String>,
    pub(crate) nemeses: Vec<String>,
}

impl Suite {
    pub(crate) fn local() -> Suite {
        Suite {
            workloads: Kind::ALL.iter().map(|kind| kind.name().into()).collect(),
            nemeses: Nemesis::matrix().map(|nemesis| nemesis.name().into()).collect(),
        }
    }

    /// Includes those that only Jepsen runs, and those that are written in Clojure alone.
    pub(crate) fn jepsen() -> Result<Suite> {
        let mut suite = Suite::local();
        for (names, folder) in [(&mut suite.workloads, "workload"), (&mut suite.nemeses, "nemesis/custom")] {
            let folder = Path::new(CLOJURE_SOURCES).join(folder);
            let mut added = namespaces(&folder).with_context(|| format!("reading {}", folder.display()))?;
            added.retain(|name| !names.contains(name));
            names.extend(added);
        }
        suite.nemeses.extend(Nemesis::built_in().filter(|(_, row)| row.needs_jepsen).map(|(_, row)| row.name.into()));
        Ok(suite)
    }
}

/// The sorted names of a folder's namespaces, by the rule of `extension.clj`.
fn namespaces(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    if !folder.try_exists()? {
        return Ok(names);
    }
    for entry in fs::read_dir(folder)? {
        let file = entry?.file_name();
        let Some(stem) = file.to_str().and_then(|file| file.strip_suffix(".clj")) else { continue };
        let is_word = !stem.is_empty() && stem.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if is_word && !stem.ends_with("_test") {
            names.push(stem.replace('_', "-"));
        }
    }
    names.sort();
    Ok(names)
}
