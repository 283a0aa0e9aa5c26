//! One scan on many machines. A gossip-rs cluster assigns the shards, and a shared folder or bucket holds the results.

pub mod commit;
mod planted;
mod report;
mod work;

pub use report::{RunProgress, committed_pages, read};
pub use work::{Worker, work};

use crate::bucket::{Access, Address};
use crate::engine::Engine;
use crate::item::{SecretKey, from_hex, hex};
use crate::page::{check_format, first_format};
use crate::private::SHARED_FOLDER;
use crate::rules::{Rules, RulesError};
use crate::scan::{DEFAULT_ARCHIVE_DEPTH, ENGINE_VERSION};
use crate::source::history::{History, HistoryOptions, PinnedRepository};
use crate::source::{self, Options, Source, SourceError};
use crate::store::{PageStore, StoreError, StoreLocation};
use gossip_client::{Client, Consistency, Reason, RunStatus, ShardSpec};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Everything that a worker needs to run a scan. It is stored as the run's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanSpec {
    #[serde(default = "first_format")]
    pub format: u32,
    /// The engine version that `start` ran with. An older worker would miss findings, so it refuses to join the scan.
    #[serde(default = "first_format")]
    pub engine: u32,
    #[serde(flatten)]
    pub target: Target,
    /// A folder that has the same path on each machine, or a bucket.
    pub results: PathBuf,
    #[serde(flatten)]
    pub access: Access,
    /// The file that the rules came from. As in a local scan, it is not scanned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_file: Option<PathBuf>,
    pub exclude: Vec<String>,
    pub gitignore: bool,
    /// Skip lines that contain `gitleaks:allow`.
    pub obey_marks: bool,
    #[serde(default = "default_archive_depth")]
    pub archive_depth: u32,
}

fn default_archive_depth() -> u32 {
    DEFAULT_ARCHIVE_DEPTH
}

/// The scan target of a run. Format 1 requires the key `source`, so versions that read only format 1 reject a history scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// A folder that has the same path on each machine, or a bucket.
    Source(PathBuf),
    /// Git repositories. Their list is stored with the results, because it can exceed the limit on metadata.
    History {
        repositories: usize,
        /// Use each repository's `.gitleaks.toml`, if it has one.
        repository_rules: bool,
    },
}

/// The files that `start` stores with the results.
#[derive(Debug)]
pub struct Inputs<'a> {
    pub rules: &'a Rules,
    /// The source's `.gitleaksignore`.
    pub ignore_list: Option<&'a str>,
    pub repositories: &'a [PinnedRepository],
}

#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    #[error(transparent)]
    Service(#[from] gossip_client::Error),
    #[error("{0}: {1}")]
    Io(String, io::Error),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("{path} is empty on this machine: is it mounted?", path = .0.display())]
    Empty(PathBuf),
    #[error("the scan was stopped before it had read everything: its run has the status {}", .0.name())]
    Stopped(RunStatus),
    #[error("run {0:?} is not a scan")]
    NotAScan(String),
    #[error("{0}")]
    TooNew(String),
    #[error("run {0:?}: the name must be a valid folder name")]
    Name(String),
    #[error(transparent)]
    Rules(#[from] RulesError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot write a page of results")]
    Seal(#[from] crate::page::SealError),
    #[error("cannot compile the keywords of the rules")]
    Keywords(#[source] io::Error),
}

const IGNORE_LIST: &str = "gitleaksignore";
const REPOSITORIES: &str = "repositories.json";

fn failed(what: impl ToString) -> impl Fn(io::Error) -> ClusterError {
    move |error| ClusterError::Io(what.to_string(), error)
}

impl ScanSpec {
    /// Creates the run, so that workers can begin.
    pub async fn start(&self, client: &Client, run: &str, inputs: &Inputs<'_>) -> Result<(), ClusterError> {
        if run.is_empty() || run.starts_with('.') || run.contains(['/', '\0']) {
            return Err(ClusterError::Name(run.to_owned()));
        }
        if let Target::Source(path) = &self.target {
            self.open_path(path)?;
        }
        let place = self.place(run)?;
        let invalid = |error: serde_json::Error| failed(&place)(error.into());
        let metadata = serde_json::to_vec(self).map_err(invalid)?;
        let repositories = serde_json::to_string(inputs.repositories).map_err(invalid)?;
        // The run is created first, so that the files of an existing scan are never overwritten.
        match client.create_run(client.op_id(), run, metadata.clone()).await {
            Err(error) if error.kind() == Reason::RunExists => {
                let found = client.get_run(run, Consistency::Linearizable).await?.value;
                // An identical `start` may have been interrupted.
                if found.status != RunStatus::Open || found.metadata != metadata {
                    return Err(error.into());
                }
            }
            created => drop(created?),
        }
        place.make(SHARED_FOLDER).map_err(failed(&place))?;
        let key = hex(&rand::random::<[u8; 32]>());
        let files = [
            ("rules.json", Some(inputs.rules.json())),
            ("key", Some(&key)),
            // A blank list replaces that of a deleted scan with the same name.
            (IGNORE_LIST, Some(inputs.ignore_list.unwrap_or("\n"))),
            (REPOSITORIES, (!inputs.repositories.is_empty()).then_some(repositories.as_str())),
        ];
        for (name, text) in files.into_iter().filter_map(|(name, text)| Some((name, text?))) {
            place.write(name, text.as_bytes()).map_err(failed(&place))?;
        }
        client.register_shards(client.op_id(), run, vec![ShardSpec::new("files", "", "")], true).await?;
        Ok(())
    }

    /// Reads the spec of an existing run.
    pub async fn of(client: &Client, run: &str) -> Result<Self, ClusterError> {
        let info = client.get_run(run, Consistency::Linearizable).await?.value;
        let spec: Self = serde_json::from_slice(&info.metadata).map_err(|_| ClusterError::NotAScan(run.to_owned()))?;
        check_format(spec.format).map_err(ClusterError::TooNew)?;
        Ok(spec)
    }

    /// The run's folder within the results.
    fn place(&self, run: &str) -> Result<StoreLocation, ClusterError> {
        Ok(StoreLocation::open(&self.results, &self.access).map_err(failed(self.results.display()))?.join(run))
    }

    pub fn source(&self, run: &str) -> Result<Box<dyn Source>, ClusterError> {
        if self.engine > ENGINE_VERSION {
            return Err(ClusterError::TooNew("this scan was started by a newer version: upgrade gossip-scan".into()));
        }
        let repository_rules = match &self.target {
            Target::Source(path) => return self.open_path(path),
            Target::History { repository_rules, .. } => *repository_rules,
        };
        let (text, file) = self.read(run, REPOSITORIES)?;
        let repositories = serde_json::from_str(&text).map_err(|error| failed(&file)(error.into()))?;
        let exclude = self.exclude.clone();
        let options = HistoryOptions { exclude, repository_rules, obey_marks: self.obey_marks, ..Default::default() };
        Ok(Box::new(History::new(repositories, options).map_err(failed(file))?))
    }

    fn open_path(&self, path: &Path) -> Result<Box<dyn Source>, ClusterError> {
        // An empty folder is usually a missing mount, and must not be reported as clean.
        if Address::parse(path).is_none() && fs::read_dir(path).map_err(failed(path.display()))?.next().is_none() {
            return Err(ClusterError::Empty(path.to_owned()));
        }
        let mut options = Options {
            exclude: self.exclude.clone(),
            gitignore: self.gitignore,
            results: Some(self.results.clone()),
            access: self.access.clone(),
            relative_names: true,
            ..Options::default()
        };
        self.rules_file.iter().for_each(|file| options.own_files.add(file));
        source::open(path, &options).map_err(failed(path.display()))
    }

    /// The text of one of the run's files, and its name for error messages.
    fn read(&self, run: &str, name: &str) -> Result<(String, String), ClusterError> {
        let place = self.place(run)?;
        let file = format!("{place}/{name}");
        let text = place.read(name).and_then(|text| String::from_utf8(text).map_err(io::Error::other));
        Ok((text.map_err(failed(&file))?, file))
    }

    pub fn engine(&self, run: &str) -> Result<Engine, ClusterError> {
        let (text, file) = self.read(run, "rules.json")?;
        Engine::new(Rules::from_json(&file, &text)?, self.obey_marks).map_err(ClusterError::Keywords)
    }

    pub fn key(&self, run: &str) -> Result<SecretKey, ClusterError> {
        let (text, file) = self.read(run, "key")?;
        let key = from_hex(text.trim()).and_then(|key| key.try_into().ok());
        key.map(SecretKey::new).ok_or_else(|| failed(&file)(io::ErrorKind::InvalidData.into()))
    }

    /// The source's `.gitleaksignore` as of the start of the run, so that the report does not need the source.
    pub fn ignore_list(&self, run: &str) -> Result<Option<String>, ClusterError> {
        let place = self.place(run)?;
        let failed = failed(format!("{place}/{IGNORE_LIST}"));
        let stored = place.see(IGNORE_LIST).map_err(&failed)?;
        stored.map(|(bytes, _)| crate::text::whole(&bytes).map(String::from)).transpose().map_err(failed)
    }

    fn store(&self, run: &str) -> Result<PageStore, ClusterError> {
        let place = self.place(run)?.join("pages");
        PageStore::new(place.clone()).map_err(failed(place))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_read_and_a_history_scan_has_no_source_key() {
        let old = r#"{"source":"/a","results":"/b","region":"x","exclude":[],"gitignore":false,"obey_marks":true}"#;
        let spec: ScanSpec = serde_json::from_str(old).expect("format 1");
        assert_eq!(
            (spec.format, &spec.target, spec.access.region.as_deref()),
            (1, &Target::Source("/a".into()), Some("x"))
        );
        assert_eq!(serde_json::to_value(&spec).expect("JSON")["source"], "/a");
        let history = ScanSpec { target: Target::History { repositories: 2, repository_rules: true }, ..spec };
        let json = serde_json::to_value(&history).expect("JSON");
        assert!(json.get("source").is_none());
        assert_eq!(serde_json::from_value::<ScanSpec>(json).expect("format 2"), history);
    }
}
