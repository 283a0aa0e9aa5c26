//! `tools/signoff`: merges nightly results of one commit into the document that approves a release.

mod document;
mod gaps;
mod guarantees;
mod untested;

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use gossip_check::judge::Validity;
use gossip_check::report::stdout;

use self::document::Document;
use crate::checkout::Checkout;
use crate::environment::{self, Facts};
use crate::parts::Record;
use crate::results::{self, Results};
use crate::rows::{self, Row};
use crate::settings::{self, BadInput, Purpose, Selection, Settings};
use crate::{nightly, process};

/// The command line of a sign-off.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The version to release, such as 1.2.3
    #[arg(id = "release", value_name = "VERSION", value_parser = parse_version)]
    version: String,
    /// Run nothing, and use the nightly results in these folders
    #[arg(long, num_args = 1.., value_name = "FOLDER", conflicts_with = "Selection")]
    from: Vec<PathBuf>,
    #[command(flatten)]
    selection: Selection,
}

fn parse_version(text: &str) -> Result<String, &'static str> {
    let is_valid = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".+-".contains(c));
    if is_valid { Ok(text.into()) } else { Err("usage: make signoff VERSION=1.2.3") }
}

pub(crate) fn command(Args { version, mut from, selection }: Args) -> Result<Validity> {
    let checkout = Checkout::read()?;
    ensure!(!checkout.has_changes, BadInput("the checkout has changes that are not committed".into()));

    let work = Path::new("target/signoff").join(&version);
    if from.is_empty() {
        from.push(run_nightly(selection, work.join(results::SIGNOFF_FOLDER), &checkout.commit)?);
    }

    let (Results { rows, facts }, mut gaps) = merge(&from, &checkout.commit)?;
    gaps.extend(gaps::find(&rows, &facts)?);
    let untested = untested::find(&rows)?;

    // Files are written only now, so that a rejected command leaves the previous document and its rows unchanged.
    let document = Document { version: &version, rows: &rows, facts: &facts, gaps: &gaps, untested: &untested };
    let file = format!("signoff-{version}.md");
    process::create_folder(&work)?;
    process::write(&work.join(rows::FILE), &rows::to_tsv(&rows))?;
    process::write(&work.join("signoff.json"), &format!("{:#}\n", document.to_json()))?;
    process::write(file.as_ref(), &document.to_string())?;
    stdout::line(format_args!("\n{file}: {}", document.status().word()));
    Ok(document.status())
}

/// Returns the results of all folders, with each run once, and a gap for each folder that is unfinished.
fn merge(folders: &[PathBuf], commit: &str) -> Result<(Results, Vec<String>)> {
    let mut rows: Vec<Row> = Vec::new();
    let mut facts = Facts::default();
    let mut gaps = Vec::new();
    let mut merged = HashMap::new();

    for folder in folders {
        let (mut its_rows, its_facts) = read_folder(folder, commit).map_err(BadInput)?;
        let contents = (rows::to_tsv(&its_rows), its_facts.to_tsv());
        if let Some(other) = merged.insert(contents, folder) {
            stdout::line(format_args!(
                "{} has the same results as {}; they count once",
                folder.display(),
                other.display()
            ));
            continue;
        }

        if its_facts.get(environment::ENDED).is_none() {
            gaps.push(format!("{}: nightly did not finish there", folder.display()));
        }
        its_rows.retain(|row| !rows.iter().any(|earlier| row.duplicates(earlier)));
        rows.extend(its_rows);
        facts.0.extend(its_facts.0);
    }
    Ok((Results { rows, facts }, gaps))
}

/// Returns the folder of the results. If it has those of an interrupted run, that run is resumed.
fn run_nightly(mut selection: Selection, out: PathBuf, commit: &str) -> Result<PathBuf> {
    if selection.parts.is_empty() {
        selection.parts = Purpose::Signoff.parts().collect();
    }
    let mut settings = Settings::read(selection, out, Purpose::Signoff)?;
    let previous = nightly::read_previous(&settings.selection)?;

    let _lock = results::lock(&settings.out)?;
    let mut files = settings.out.read_dir().with_context(|| format!("reading {}", settings.out.display()))?;
    let has_results = files.next().is_some();
    let record = if has_results {
        let shown = settings.out.display().to_string();
        resume(&mut settings, commit).map_err(|error| BadInput(format!("{error:#}. To start again, remove {shown}")))?
    } else {
        Record::create(&settings)?
    };

    nightly::run(record, previous)?;
    Ok(settings.out)
}

fn resume<'a>(settings: &'a mut Settings, commit: &str) -> Result<Record<'a>> {
    let shown = settings.out.display();
    let (rows, facts) = read_folder(&settings.out, commit).map_err(anyhow::Error::msg)?;
    ensure!(
        facts.get(environment::ENDED).is_none(),
        "{shown} contains earlier results: sign them off with --from {shown}"
    );

    let [seed, sizes] = [environment::MASTER_SEED, environment::SIZES].map(|name| facts.get(name).unwrap_or("unknown"));
    let is_same_seed = settings::variable("NIGHTLY_SEED").is_none_or(|wanted| wanted == seed);
    ensure!(
        is_same_seed && sizes == settings.sizes(),
        "the interrupted sign-off has master seed {seed}, {sizes}, and resumes only with these settings"
    );

    settings.master_seed = seed.into();
    stdout::line(format_args!("resuming the interrupted sign-off in {shown}"));
    Record::resume(settings, rows, facts)
}

fn read_folder(folder: &Path, commit: &str) -> Result<(Vec<Row>, Facts), String> {
    let shown = folder.display();
    let Results { rows, facts } = Results::read(folder)?;
    let tested = facts.get(environment::COMMIT).unwrap_or("unknown");
    if tested != commit {
        return Err(format!("{shown} has results of commit {tested}, but this is {commit}"));
    }
    Ok((rows, facts))
}
