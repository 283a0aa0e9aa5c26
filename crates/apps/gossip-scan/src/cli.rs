//! The command line.

pub(crate) mod cluster;
mod output;
pub(crate) mod rules;
pub(crate) mod scan;
mod watch;

use anyhow::Context;
use clap::{Args, Parser, Subcommand};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::bucket::Access;
use crate::report::display;
use crate::rules::Rules;
use crate::scan::DEFAULT_ARCHIVE_DEPTH;
use crate::source::history::{RULES_FILE, read_list};

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let cli = gossip_flags::parse::<Cli>(arguments()).unwrap_or_else(|error| error.exit());
    let result = match cli.command {
        None => scan::run(cli.scan),
        Some(Command::Rules(args)) => rules::run(&args),
        Some(Command::Start(args)) => cluster::start(&args),
        Some(Command::Work(args)) => cluster::work(&args),
        Some(Command::Report(args)) => cluster::report(&args),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            // A closed pipe, as after `| head`, needs no message.
            let closed = |cause: &(dyn std::error::Error + 'static)| {
                cause.downcast_ref::<std::io::Error>().is_some_and(|io| io.kind() == std::io::ErrorKind::BrokenPipe)
            };
            if !error.chain().any(closed) {
                eprintln!("gossip-scan: {}", display::plain(&format!("{error:#}")));
            }
            ExitCode::from(2)
        }
    }
}

/// The command line. The pre-commit framework appends file names without `--`, and none of them may act as an option.
fn arguments() -> Vec<OsString> {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if let [_program, first, rest @ ..] = &mut arguments[..]
        && first == "--pre-commit"
    {
        let looks_like_option = |name: &OsString| name.as_encoded_bytes().starts_with(b"-");
        for name in rest.iter_mut().filter(|name| looks_like_option(name) && Path::new(name).is_file()) {
            *name = Path::new(".").join(&name).into();
        }
    }
    arguments
}

/// Finds leaked secrets in files, buckets and git history
///
/// Exit code: 0 nothing found, 1 secrets found, 2 incomplete scan (skipped files are listed) or empty source
#[derive(Debug, Parser)]
#[command(name = "gossip-scan", version, args_conflicts_with_subcommands = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) scan: scan::ScanArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the rules and test each on its own examples
    Rules(RulesArgs),
    /// Start a distributed scan; needs a gossip-rs cluster, and a shared folder or bucket for the results
    Start(cluster::StartArgs),
    /// Work on a distributed scan until it ends; run it on any number of machines
    Work(cluster::WorkArgs),
    /// Report the findings of a distributed scan, finished or not
    Report(cluster::ReportArgs),
}

/// The environment variable that holds the text of a rules file.
const RULES_VARIABLE: &str = "GITLEAKS_CONFIG_TOML";

#[derive(Args, Clone, Debug)]
pub(crate) struct RulesArgs {
    /// Rules in the format of gitleaks.toml, or built-in ones: "builtin", "all" (adds low confidence) or "providers" (no generic rules)
    ///
    /// Without it: the text in GITLEAKS_CONFIG_TOML, else .gitleaks.toml in the scanned folder or repository, else the
    /// built-in rules
    #[arg(long, short = 'c', visible_alias = "config", value_name = "FILE", env = "GITLEAKS_CONFIG")]
    rules: Option<PathBuf>,
}

impl RulesArgs {
    fn inline() -> Option<String> {
        let text = std::env::var_os(RULES_VARIABLE)?.to_string_lossy().into_owned();
        (!text.trim().is_empty()).then_some(text)
    }

    /// Whether the user chose the rules, so that no `.gitleaks.toml` applies.
    fn is_explicit(&self) -> bool {
        self.rules.is_some() || Self::inline().is_some()
    }

    /// The rules to use, and the file that they come from.
    fn read(&self, folder: Option<&Path>) -> anyhow::Result<(Rules, Option<PathBuf>)> {
        let in_folder = folder.map(|folder| folder.join(RULES_FILE)).filter(|file| file.is_file());
        let (rules, file) = match (&self.rules, Self::inline(), in_folder) {
            (Some(name), ..) if name.as_os_str() == "builtin" => (Rules::builtin(false), None),
            (Some(name), ..) if name.as_os_str() == "all" => (Rules::builtin(true), None),
            (Some(name), ..) if name.as_os_str() == "providers" && !name.is_file() => (Rules::providers(), None),
            (Some(file), ..) => (Rules::read(file), Some(file.clone())),
            (None, Some(text), _) => (Rules::parse(RULES_VARIABLE, &text), None),
            (None, None, Some(file)) => (Rules::read(&file), Some(file)),
            (None, None, None) => (Rules::builtin(false), None),
        };
        let rules = rules.context("rules")?;
        rules.warnings.iter().for_each(|warning| warn(warning));
        if let (Some(file), None) = (&file, &self.rules) {
            eprintln!("Rules: {}", display::plain(&file.display().to_string()));
        }
        Ok((rules, file))
    }
}

/// The options that local and distributed scans share.
#[derive(Args, Debug)]
struct SourceArgs {
    /// The URL of an S3-compatible store [default: from AWS_ENDPOINT_URL or the profile, else AWS]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    #[command(flatten)]
    rules: RulesArgs,
    /// Exclude files and folders, with a pattern as in a .gitignore; can be repeated
    #[arg(long, short = 'x', value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Exclude untracked files that git ignores
    #[arg(long, conflicts_with = "history")]
    gitignore: bool,
    /// Also report lines that contain gitleaks:allow
    #[arg(long)]
    ignore_gitleaks_allow: bool,
    /// How deep archives may nest; compression does not count, and deeper archives are reported as unscanned
    #[arg(long, value_name = "NUMBER", default_value_t = DEFAULT_ARCHIVE_DEPTH, value_parser = clap::value_parser!(u32).range(..=32))]
    max_archive_depth: u32,
    /// Scan the history of the git repositories in these folders or at these URLs, instead of the current files
    #[arg(long)]
    history: bool,
    /// With --history, a file that lists more repositories: one URL or folder on each line
    #[arg(long, value_name = "FILE", requires = "history")]
    repos: Option<PathBuf>,
}

impl SourceArgs {
    fn access(&self) -> Access {
        Access { endpoint: self.endpoint.clone(), ..Access::default() }
    }

    /// The paths from the command line, followed by the paths listed in `--repos`.
    fn paths(&self, given: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
        let Some(file) = &self.repos else { return Ok(given.to_vec()) };
        Ok([given, &read_list(file).with_context(|| format!("--repos {}", file.display()))?].concat())
    }
}

/// The scanned folder, if exactly one was given.
fn single_folder(paths: &[PathBuf]) -> Option<&Path> {
    match paths {
        [one] if one.is_dir() => Some(one),
        _ => None,
    }
}

fn warn(warning: &str) {
    eprintln!("warning: {}", display::plain(warning));
}
