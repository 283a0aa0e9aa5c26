//! Remembers from one run to the next which mutations were caught.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::{process, settings};

#[derive(Debug)]
pub(super) struct History {
    file: PathBuf,
    /// The key of each mutation, by its current name.
    keys: HashMap<String, String>,
    /// For each mutation that was tried, whether a test has ever caught it.
    caught: BTreeMap<String, bool>,
}

impl History {
    /// Reads the earlier results, if there are any. `names` are all mutations of this commit, in source order.
    pub(super) fn read<'a>(names: impl Iterator<Item = &'a str>) -> Result<History> {
        let file =
            settings::variable("NIGHTLY_MUTATION_HISTORY").unwrap_or_else(|| "target/mutation-history.json".into());
        let file = PathBuf::from(file);
        let caught = if file.exists() {
            process::read_result(&file).context("reading the earlier mutations")?
        } else {
            BTreeMap::new()
        };
        Ok(History { file, keys: keys(names), caught })
    }

    fn key<'a>(&'a self, name: &'a str) -> &'a str {
        self.keys.get(name).map_or(name, String::as_str)
    }

    /// Records a result. Returns whether the mutation was caught before, or `None` if it was never tried.
    pub(super) fn add(&mut self, name: &str, is_caught: bool) -> Option<bool> {
        let key = self.key(name).to_owned();
        let before = self.caught.get(&key).copied();
        self.caught.insert(key, is_caught || before == Some(true));
        before
    }

    pub(super) fn save(&self) -> Result<()> {
        self.file.parent().map_or(Ok(()), process::create_folder)?;
        process::write(&self.file, &serde_json::to_string_pretty(&self.caught)?)
    }
}

/// A name is `file:line:column: change`. Its key has the line's text in place of the position, so that it survives
/// edits elsewhere in the file. A number distinguishes equal changes to equal lines.
fn keys<'a>(names: impl Iterator<Item = &'a str>) -> HashMap<String, String> {
    let mut sources: HashMap<&str, String> = HashMap::new();
    let mut counts: HashMap<String, usize> = HashMap::new();
    let key = |name: &'a str| {
        let [file, line, _, change] = name.splitn(4, ':').collect::<Vec<_>>()[..] else { return None };
        let source = sources.entry(file).or_insert_with(|| fs::read_to_string(file).unwrap_or_default());
        let text = source.lines().nth(line.parse::<usize>().ok()?.checked_sub(1)?)?;
        let key = format!("{file}:{change}: {}", text.trim());
        let count = counts.entry(key.clone()).or_default();
        *count += 1;
        Some((name.to_owned(), format!("{key} #{count}")))
    };
    names.filter_map(key).collect()
}
