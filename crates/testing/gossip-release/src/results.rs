//! Reads, locks and clears the folder of a nightly run.

use std::fs::{self, File, TryLockError};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::environment::{self, Facts};
use crate::rows::{self, Row};
use crate::settings::{BadInput, Part};
use crate::{plan, process};

/// The folder of a sign-off's nightly run, within the folder of that sign-off.
pub(crate) const SIGNOFF_FOLDER: &str = "nightly";

/// The file with a line for each finished step: the number of rows at its end, a tab, and its name.
pub(crate) const STEPS_FILE: &str = "steps.tsv";

pub(crate) const SUMMARY_FILE: &str = "summary.md";

/// The file that lists the folders in which every run passed.
pub(crate) const PASSED_FILE: &str = "passed-folders.txt";

#[derive(Debug)]
pub(crate) struct Results {
    pub(crate) rows: Vec<Row>,
    pub(crate) facts: Facts,
}

impl Results {
    pub(crate) fn read(folder: &Path) -> Result<Results, String> {
        let shown = folder.display();
        let inner = folder.join(SIGNOFF_FOLDER);
        let hint = if inner.join(rows::FILE).exists() { format!("; try {}", inner.display()) } else { String::new() };
        let read = |name| {
            fs::read_to_string(folder.join(name))
                .map_err(|error| format!("{shown}: no nightly results: {name}: {error}{hint}"))
        };

        let parse =
            |(line, number)| Row::parse(line).map_err(|error| format!("{shown}/{}:{number}: {error}", rows::FILE));
        let rows = read(rows::FILE)?.lines().zip(1..).map(parse).collect::<Result<Vec<_>, _>>()?;

        // CI passes an earlier night on without its steps.
        if folder.join(STEPS_FILE).exists() {
            read_steps(folder, &rows).map_err(|error| format!("{error:#}"))?;
        }
        Ok(Results { rows, facts: Facts::parse(&read(environment::FILE)?) })
    }
}

/// The finished steps. Fails if some of their rows are lost, because one of those may have been a failure.
pub(crate) fn read_steps(folder: &Path, rows: &[Row]) -> Result<Vec<(usize, String)>> {
    let path = folder.join(STEPS_FILE);
    let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    let parse = |line: &str| {
        let step = line.split_once('\t').and_then(|(count, name)| Some((count.parse().ok()?, name.into())));
        step.with_context(|| format!("{}: not a step: {line}", path.display()))
    };
    let steps: Vec<(usize, String)> = text.lines().map(parse).collect::<Result<_>>()?;
    let has_all_rows = steps.iter().all(|(count, _)| *count <= rows.len());
    ensure!(has_all_rows, "{} lacks rows of finished steps", folder.join(rows::FILE).display());
    Ok(steps)
}

/// Removes what an earlier run wrote. The user chooses the folder, so anything else in it stays.
pub(crate) fn remove_earlier(folder: &Path) -> Result<()> {
    // In the root of the checkout, the folder `jepsen` has sources.
    let is_checkout = folder.canonicalize()? == Path::new(".").canonicalize()?;
    if is_checkout || !folder.join(rows::FILE).exists() {
        return Ok(());
    }

    for entry in folder.read_dir().with_context(|| format!("reading {}", folder.display()))? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(is_result) {
            process::remove(&entry.path())?;
        }
    }
    Ok(())
}

/// Whether a run writes a file or folder of this name. Most are named after their part.
fn is_result(name: &str) -> bool {
    let record = [rows::FILE, STEPS_FILE, environment::FILE, PASSED_FILE, SUMMARY_FILE];
    let others = ["build-released.log", "gossip-sim", "gossip-client-sim"];
    let stem = name.strip_suffix(".log").or(name.strip_suffix(".json"));
    let is_named_after = |owner: &str| match stem {
        Some(stem) => stem == owner || stem.starts_with(&format!("{owner}-")),
        None => name == owner,
    };

    let mut owners = Part::ALL.into_iter().map(Part::name).chain([plan::CLIENT_SIMULATION]);
    record.contains(&name) || others.contains(&name) || owners.any(is_named_after)
}

/// Creates the folder, and locks it until the file is closed. Two runs in one folder would overwrite each other's rows.
pub(crate) fn lock(folder: &Path) -> Result<File> {
    process::create_folder(folder)?;
    let context = || format!("locking {}", folder.display());
    let file = File::open(folder).with_context(context)?;
    let locked = file.try_lock();
    let is_in_use = matches!(locked, Err(TryLockError::WouldBlock));
    ensure!(!is_in_use, BadInput(format!("another run is still writing to {}", folder.display())));
    locked.with_context(context)?;
    Ok(file)
}
