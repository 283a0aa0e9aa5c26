//! The part `cost`: counts the work of the nodes, and compares it with the last release.

use anyhow::Result;
use gossip_check::judge::Validity;
use serde::Deserialize;

use super::record::Record;
use super::released;
use crate::rows::{Row, Verdict};
use crate::settings::Part;
use crate::{counts, plan, process, programs};

const PROGRAM: &str = "target/release/gossip-bench";
const LOG: &str = "cost.log";
const OPTIONS: [&str; 4] = ["--only", "cost", "--last-release", plan::RELEASED_WORKER];
/// The limit of `gossip-bench`, whose exit code does not say which count exceeded it.
const MAX_RATIO: f64 = 1.05;

/// An element of the result file.
#[derive(Debug, Deserialize)]
struct Cost {
    name: String,
    value: f64,
    last_release: f64,
}

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    if process::output(process::command("valgrind").arg("--version")).is_none() {
        return record.add(Row::new(Part::Cost, "", Verdict::Skipped, "valgrind is not installed"));
    }
    programs::build("gossip-bench")?;
    released::build(record)?;
    let file = record.new_path("cost.json")?;
    let mut command = process::command(PROGRAM);
    command.args(OPTIONS).arg("--cost-json").arg(&file);
    let exit = process::run_logged(command, &record.new_path(LOG)?)?;
    let rows = process::read_result(&file).map(|costs: Vec<Cost>| costs.into_iter().map(row).collect());
    record.add_result(Part::Cost, exit, LOG, rows)
}

fn row(Cost { name, value, last_release }: Cost) -> Row {
    let row = if value > last_release * MAX_RATIO {
        let note = format!("{:.1} % above the last release", (value / last_release - 1.0) * 100.0);
        Row::new(Part::Cost, &name, Verdict::Test(Validity::False), note)
    } else {
        Row::new(Part::Cost, &name, Verdict::Test(Validity::True), "")
    };

    let rounded = |count: f64| (count * 100.0).round() / 100.0;
    Row {
        checks: format!("{} {}, last-release {}", counts::COST, rounded(value), rounded(last_release)),
        command: format!("{PROGRAM} {}", OPTIONS.join(" ")),
        ..row
    }
}
