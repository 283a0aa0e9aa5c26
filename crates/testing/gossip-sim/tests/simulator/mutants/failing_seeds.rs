//! The seed that last caught each planted bug. A test tries it first, and searches only if it misses.
//!
//! `UPDATE_SEEDS=1` stores the seeds that a search found. `SEARCH_SEEDS=1` ignores the stored ones,
//! which shows that the simulator still finds every bug without them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::{env, fs};

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/simulator/mutants").join(file)
}

/// The stored seeds, by the name of the bug.
pub(super) fn read(file: &str) -> BTreeMap<String, u64> {
    if env::var_os("SEARCH_SEEDS").is_some() {
        return BTreeMap::new();
    }
    let text = fs::read_to_string(path(file)).expect("the file of seeds");
    let parse = |line: &str| {
        let (name, seed) = line.split_once(' ')?;
        Some((name.to_owned(), seed.parse().ok()?))
    };
    text.lines().map(|line| parse(line).unwrap_or_else(|| panic!("{file}: {line:?} must be NAME SEED"))).collect()
}

pub(super) fn update(file: &str, seeds: &BTreeMap<impl Display, u64>) {
    if env::var_os("UPDATE_SEEDS").is_some() {
        let lines: Vec<String> = seeds.iter().map(|(name, seed)| format!("{name} {seed}\n")).collect();
        fs::write(path(file), lines.concat()).expect("the file of seeds is writable");
    }
}
