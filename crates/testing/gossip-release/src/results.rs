//! Reads the folder of a nightly run.

use std::fs;
use std::path::Path;

use crate::environment::{self, Facts};
use crate::rows::{self, Row};

/// The folder of a sign-off's nightly run, within the folder of that sign-off.
pub(crate) const SIGNOFF_FOLDER: &str = "nightly";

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
        let rows = read(rows::FILE)?.lines().zip(1..).map(parse).collect::<Result<_, _>>()?;
        Ok(Results { rows, facts: Facts::parse(&read(environment::FILE)?) })
    }
}
