//! What can be typed.

pub(crate) mod cluster;
mod output;
pub(crate) mod rules;
pub(crate) mod scan;

use anyhow::Context;
use clap::{Args, Parser, Subcommand};
use gossip_scan::bucket::Access;
use gossip_scan::report::display;
use gossip_scan::rules::Rules;
use std::path::{Path, PathBuf};

/// Finds leaked secrets in files
///
/// Exit code: 0 nothing found, 1 secrets found, 2 incomplete scan (skipped files are listed)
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
    /// Lists the rules and tries each on its own examples
    Rules(RulesArgs),
    /// Starts a scan on many machines; needs a gossip-rs cluster and shared folders or buckets
    Start(cluster::StartArgs),
    /// Works on a shared scan until it has ended; run it on as many machines as you like
    Work(cluster::WorkArgs),
    /// Reports what a shared scan has found, finished or not
    Report(cluster::ReportArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct RulesArgs {
    /// Rules in the format of gitleaks.toml; "builtin" selects the built-in rules, and "all" adds the noisier ones
    ///
    /// Without it: GITLEAKS_CONFIG, else .gitleaks.toml in the scanned folder, else the built-in rules
    #[arg(long, short = 'c', visible_alias = "config", value_name = "FILE", env = "GITLEAKS_CONFIG")]
    pub(crate) rules: Option<PathBuf>,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct EndpointArgs {
    /// The URL of an S3-compatible store [default: from AWS_ENDPOINT_URL or the profile, else AWS]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
}

impl EndpointArgs {
    pub(crate) fn access(&self) -> Access {
        Access { endpoint: self.endpoint.clone(), region: None }
    }
}

impl RulesArgs {
    /// The rules to use, and the file they come from.
    pub(crate) fn read(&self, folder: Option<&Path>) -> anyhow::Result<(Rules, Option<PathBuf>)> {
        let in_folder = || folder.map(|folder| folder.join(".gitleaks.toml")).filter(|file| file.is_file());
        let file = match &self.rules {
            Some(name) if name.as_os_str() == "builtin" || name.as_os_str() == "all" => None,
            Some(file) => Some(file.clone()),
            None => in_folder(),
        };
        let rules = match &file {
            Some(file) => Rules::read(file),
            None => Rules::builtin(self.rules.as_ref().is_some_and(|name| name.as_os_str() == "all")),
        };
        let rules = rules.context("rules")?;
        for warning in &rules.warnings {
            eprintln!("warning: {}", display::plain(warning));
        }
        if let (Some(file), None) = (&file, &self.rules) {
            eprintln!("Rules: {}", display::plain(&file.display().to_string()));
        }
        Ok((rules, file))
    }
}
