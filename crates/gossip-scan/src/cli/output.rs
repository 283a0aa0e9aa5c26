//! How a report leaves the program.

use anyhow::Context;
use gossip_scan::item::SecretKey;
use gossip_scan::report::ignored::Ignored;
use gossip_scan::report::{Format, Report, display};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Writes the report, and names on standard error what was not scanned.
pub(super) fn write(report: &Report, format: Format) -> anyhow::Result<()> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    report.write(format, &mut out).and_then(|()| out.flush()).context("cannot write the report")?;
    for (file, reason) in report.skipped() {
        eprintln!("not scanned: {}: {}", display::plain(&display::path(&file.0)), display::plain(reason));
    }
    Ok(())
}

/// `known`: how many findings were left out because the user knows of them.
pub(super) fn verdict(report: &Report, known: usize) -> String {
    let (found, skipped) = (report.findings().count(), report.skipped().count());
    let skipped = if skipped > 0 { format!(", {skipped} NOT SCANNED") } else { String::new() };
    let known = if known > 0 { format!(", {known} known before") } else { String::new() };
    format!("{found} found{skipped}{known}")
}

pub(super) fn exit_code(report: &Report) -> ExitCode {
    ExitCode::from(match (report.skipped().next(), report.findings().next()) {
        (Some(_), _) => 2,
        (None, Some(_)) => 1,
        (None, None) => 0,
    })
}

/// What the user knows of: the baseline, and `.gitleaksignore` in the working directory and the scanned folder.
pub(super) fn read_baseline_and_ignore(
    key: SecretKey,
    baseline: Option<&Path>,
    folder: Option<&Path>,
) -> anyhow::Result<Ignored> {
    let mut known = read_ignore(key, Some(Path::new(".")))?;
    if let Some(file) = baseline {
        known.read_baseline(file).with_context(|| format!("--baseline {}", file.display()))?;
    }
    if let Some(file) = folder.and_then(ignore_file) {
        // Its odd lines are named when it is read on its own.
        known.read_ignore(&file).with_context(|| format!("cannot read {}", file.display()))?;
    }
    Ok(known)
}

/// The list of a folder, where it has one.
pub(super) fn ignore_file(folder: &Path) -> Option<PathBuf> {
    Some(folder.join(".gitleaksignore")).filter(|file| file.is_file())
}

/// The `.gitleaksignore` of a folder alone.
pub(super) fn read_ignore(key: SecretKey, folder: Option<&Path>) -> anyhow::Result<Ignored> {
    let mut known = Ignored::new(key);
    if let Some(file) = folder.and_then(ignore_file) {
        let odd = known.read_ignore(&file).with_context(|| format!("cannot read {}", file.display()))?;
        for line in odd {
            eprintln!("warning: {}: no fingerprint: {}", file.display(), display::plain(&line));
        }
    }
    Ok(known)
}
