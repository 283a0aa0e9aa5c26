//! Reads the accepted findings, writes the report, and chooses the exit code.

use anyhow::Context;
use clap::{Args, ValueEnum};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::warn;
use crate::confidence::Confidence;
use crate::item::{Item, SecretKey};
use crate::private::{OWN_FILE, close_to_others};
use crate::report::ignored::Ignored;
use crate::report::{Collector, Format, Report, display};
use crate::text;

/// The exit code of an incomplete scan.
pub(super) const INCOMPLETE: u8 = 2;

/// An empty source is usually a missing mount or a failed command, so it does not count as clean.
pub(super) const NOTHING_SCANNED: &str = "nothing was scanned: it is empty, or all its files are excluded";

const HOW_TO_ACCEPT: &str = "If a secret is real, remove it and revoke it. To accept a finding, add its stable fingerprint to \
                             .gitleaksignore, or put the comment gitleaks:allow on its line or alone on the line before.";
const HOW_TO_EXCLUDE: &str = "To exclude a file that cannot be scanned, pass --exclude PATTERN, or add its path to `paths` under \
                              [[allowlists]] in .gitleaks.toml (a new file also needs [extend] useDefault = true).";

#[derive(Args, Debug)]
pub(super) struct OutputArgs {
    /// The report's format [default: from the extension of --report-path, else text]
    #[arg(long, short = 'f', visible_alias = "report-format", value_enum, ignore_case = true)]
    format: Option<Format>,
    /// Write the report to this file instead of standard output
    #[arg(long, short = 'r', value_name = "FILE")]
    report_path: Option<PathBuf>,
    /// Omit the findings of an earlier JSON report from gitleaks or gossip-scan
    #[arg(long, short = 'b', visible_alias = "baseline-path", value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Omit findings of lower confidence; they do not affect the exit code
    #[arg(long, value_name = "LEVEL", value_enum, ignore_case = true, default_value_t = Confidence::Low)]
    min_confidence: Confidence,
    /// Write the secrets themselves into the report
    #[arg(long)]
    pub(super) show_secrets: bool,
    /// Accepted for compatibility with gitleaks: secrets are fully redacted by default
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, require_equals = true, conflicts_with = "show_secrets")]
    redact: Option<Option<u8>>,
    /// The exit code when secrets are found; an incomplete scan always exits with 2
    #[arg(long, value_name = "CODE", default_value_t = 1)]
    exit_code: u8,
}

impl OutputArgs {
    fn file(&self) -> Option<&Path> {
        self.report_path.as_deref().filter(|path| path.as_os_str() != "-")
    }

    pub(super) fn format(&self) -> Format {
        let by_extension = || Format::from_str(self.file()?.extension()?.to_str()?, true).ok();
        self.format.or_else(by_extension).unwrap_or(Format::Text)
    }

    /// The baseline and the report, which must not be scanned.
    pub(super) fn own_files(&self) -> impl Iterator<Item = &Path> {
        [self.baseline.as_deref(), self.file(), Some(Path::new("/dev/stdout"))].into_iter().flatten()
    }

    /// Fails if the report would replace one of the files to scan.
    pub(super) fn check_inputs(&self, paths: &[PathBuf]) -> anyhow::Result<()> {
        let Some(report) = self.file().and_then(|file| file.canonicalize().ok()) else { return Ok(()) };
        let is_input = paths.iter().any(|path| path.canonicalize().is_ok_and(|path| path == report));
        anyhow::ensure!(!is_input, "--report-path {}: this file is also a scan input", report.display());
        Ok(())
    }

    /// Reads the baseline, and the working directory's `.gitleaksignore`. `source_list` is the scanned folder's ignore list.
    /// `working_folder` is the working directory's path in the report: empty, or with a trailing slash.
    pub(super) fn collector(
        &self,
        report: Report,
        key: &SecretKey,
        source_list: Option<(String, String)>,
        working_folder: &str,
        is_single_repository: bool,
    ) -> anyhow::Result<Collector> {
        if let Some(file) = self.file() {
            let has_folder = file.parent().is_some_and(|parent| parent.as_os_str().is_empty() || parent.is_dir());
            anyhow::ensure!(has_folder, "--report-path {}: its folder does not exist", file.display());
            let is_other_format = file.extension().is_some_and(|extension| extension == "csv" || extension == "xml");
            let hint = "CSV and JUnit are not supported: choose a --format";
            anyhow::ensure!(self.format.is_some() || !is_other_format, "--report-path {}: {hint}", file.display());
        }
        let mut accepted = Ignored::new(key.clone());
        if let Some(file) = &self.baseline {
            accepted.read_baseline(file).with_context(|| format!("--baseline {}", file.display()))?;
            if !working_folder.is_empty() {
                accepted.copy_to(working_folder);
            }
        }
        let mut warnings = Vec::new();
        for (file, text) in read_ignore_list(Path::new(""))?.iter().chain(&source_list) {
            let invalid = accepted.read_ignore_list(text, working_folder);
            warnings.extend(invalid.iter().map(|line| format!("{file}: line {line} is not a fingerprint")));
        }
        let mut collector = Collector::new(report, key.clone(), accepted, is_single_repository);
        collector.set_min_confidence(self.min_confidence);
        warnings.into_iter().for_each(|warning| collector.warn(warning));
        if let Some((file, text)) = source_list {
            collector.use_ignore_list(&file, &text);
        }
        Ok(collector)
    }

    /// Opens the report's file or standard output, closed to other users.
    fn open_report(&self) -> anyhow::Result<File> {
        if let Some(path) = self.file() {
            let opened = File::options().write(true).create(true).truncate(true).mode(OWN_FILE).open(path);
            let file = opened.with_context(|| format!("--report-path {}", path.display()))?;
            close_to_others(&file);
            return Ok(file);
        }
        let stdout = File::from(std::io::stdout().as_fd().try_clone_to_owned().context("cannot write the report")?);
        // Standard output may be a log that others need: it has earlier lines, or gets the text report.
        let is_report_file = self.format() != Format::Text && stdout.metadata().is_ok_and(|file| file.len() == 0);
        if is_report_file || self.show_secrets {
            close_to_others(&stdout);
        }
        Ok(stdout)
    }

    /// Writes the report, and lists the warnings and unscanned files on standard error.
    pub(super) fn write(&self, report: &Report) -> anyhow::Result<()> {
        let mut out = BufWriter::new(self.open_report()?);
        report.write(self.format(), &mut out).and_then(|()| out.flush()).context("cannot write the report")?;
        report.warnings(self.format()).for_each(|warning| warn(&warning));
        for (file, reason) in report.skipped() {
            eprintln!("not scanned: {}: {}", display::plain(&display::path(&file.0)), display::plain(reason));
        }
        if report.skipped().any(|(file, reason)| file.0 != b"." && reason != NOTHING_SCANNED) {
            eprintln!("{HOW_TO_EXCLUDE}");
        }
        if self.format() == Format::Text && report.findings().next().is_some() {
            eprintln!("{HOW_TO_ACCEPT}");
        }
        Ok(())
    }

    pub(super) fn exit_code(&self, report: &Report) -> ExitCode {
        ExitCode::from(match report.findings().next() {
            _ if !report.is_complete() => INCOMPLETE,
            Some(_) => self.exit_code,
            None => 0,
        })
    }
}

/// Whether an item shows that its source is not empty. A repository has items even if nothing in it is read.
pub(super) fn is_content(item: &Item) -> bool {
    item.key.is_file() || item.bytes > 0 || !item.is_complete()
}

pub(super) fn summary(report: &Report) -> String {
    let count = |number: usize, what: &str| if number > 0 { format!(", {number} {what}") } else { String::new() };
    let skipped = count(report.skipped().count(), "NOT SCANNED");
    let omitted = count(report.below_min_confidence(), "below --min-confidence");
    format!("{} found{skipped}{}{omitted}", report.findings().count(), count(report.accepted(), "already known"))
}

/// The name and text of a folder's `.gitleaksignore`, if it has one.
pub(super) fn read_ignore_list(folder: &Path) -> anyhow::Result<Option<(String, String)>> {
    let file = folder.join(".gitleaksignore");
    if !file.is_file() {
        return Ok(None);
    }
    let name = file.strip_prefix(".").unwrap_or(&file).display().to_string();
    let text = std::fs::read(&file).and_then(|bytes| Ok(text::whole(&bytes)?.into_owned()));
    let text = text.with_context(|| format!("cannot read {name}"))?;
    Ok(Some((name, text)))
}
