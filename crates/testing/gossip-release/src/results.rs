//! Reads the folder of a nightly run.

use std::fs;
use std::path::Path;

use crate::environment::{self, Facts};
use crate::rows::{self, Row};

#[derive(Debug)]
pub(crate) struct Results {
    pub(crate) rows: Vec<Row>,
    pub(crate) facts: Facts,
}

impl Results {
    pub(crate) fn read(folder: &Path) -> Result<Results, String> {
        let shown = folder.display();
        let read = |name| {
            fs::read_to_string(folder.join(name))
                .map_err(|error| format!("{shown}: no nightly results: {name}: {error}"))
        };
        let parse =
            |(line, number)| Row::parse(line).map_err(|error| format!("{shown}/{}:{number}: {error}", rows::FILE));
        let rows = read(rows::FILE)?.lines().zip(1..).map(parse).collect::<Result<_, _>>()?;
        Ok(Results { rows, facts: Facts::parse(&read(environment::FILE)?) })
    }
}
