//! Reads and locks the folder of a nightly run.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use fs4::fs_std::FileExt;

use crate::environment::{self, Facts};
use crate::process;
use crate::rows::{self, Row};
use crate::settings::BadInput;

/// The folder of a sign-off's nightly run, within the folder of that sign-off.
pub(crate) const SIGNOFF_FOLDER: &str = "nightly";

/// The file with a line for each finished step: the number of rows at its end, a tab, and its name.
pub(crate) const STEPS_FILE: &str = "steps.tsv";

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

/// Creates the folder, and locks it until the file is closed. Two runs in one folder would overwrite each other's rows.
pub(crate) fn lock(folder: &Path) -> Result<File> {
    process::create_folder(folder)?;
    let context = || format!("locking {}", folder.display());
    let file = File::open(folder).with_context(context)?;
    let is_locked = file.try_lock_exclusive().with_context(context)?;
    ensure!(is_locked, BadInput(format!("another run is still writing to {}", folder.display())));
    Ok(file)
}
