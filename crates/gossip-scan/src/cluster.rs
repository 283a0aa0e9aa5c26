//! One scan on many machines: a cluster of gossip-rs says who scans which part, a folder or bucket that all can reach has the results.

mod report;
mod work;

pub use report::{Standing, read};
pub use work::{Worker, work};

use crate::bucket::{Access, Address, BucketError};
use crate::item::{SecretKey, from_hex, hex};
use crate::rules::{Rules, RulesError};
use crate::source::Source;
use crate::source::bucket::Objects;
use crate::source::tree::Filter;
use crate::store::{PageStore, Place, StoreError};
use gossip_client::{Client, Consistency, Reason, RunStatus, ShardSpec};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::PathBuf;

/// Everything that a worker must know of a run. The cluster keeps it with the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mission {
    /// The folder to scan, under the same path on each machine, or a bucket.
    pub source: PathBuf,
    /// Where the results are, likewise.
    pub results: PathBuf,
    /// Where the buckets are.
    #[serde(flatten)]
    pub access: Access,
    pub exclude: Vec<String>,
    pub gitignore: bool,
    /// Leave lines alone that say `gitleaks:allow`.
    pub obey_marks: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    #[error(transparent)]
    Service(#[from] gossip_client::Error),
    #[error("{0}: {1}")]
    Io(String, io::Error),
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("{path} is empty here: is it mounted?", path = .0.display())]
    Empty(PathBuf),
    #[error("run {0:?} is no scan")]
    NoScan(String),
    #[error("run {0:?}: the name must be a valid folder name")]
    Name(String),
    #[error(transparent)]
    Rules(#[from] RulesError),
    #[error("--exclude: {0}")]
    Exclude(#[from] ignore::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("a page of results")]
    Seal(#[from] crate::page::SealError),
    #[error("the keywords of the rules")]
    Keywords(#[from] aho_corasick::BuildError),
}

/// Among the results of a run: findings that the user knows of.
const IGNORED: &str = "gitleaksignore";

fn failed(what: impl ToString) -> impl Fn(io::Error) -> ClusterError {
    move |error| ClusterError::Io(what.to_string(), error)
}

impl Mission {
    /// Makes the run, so that workers can begin. `ignored`: what the source has as its `.gitleaksignore`.
    pub async fn start(
        &self,
        client: &Client,
        run: &str,
        rules: &Rules,
        ignored: Option<&[u8]>,
    ) -> Result<(), ClusterError> {
        if run.is_empty() || run.starts_with('.') || run.contains(['/', '\0']) {
            return Err(ClusterError::Name(run.to_owned()));
        }
        self.source()?;
        let place = self.place(run)?;
        let metadata = serde_json::to_vec(self).map_err(|error| failed(&place)(error.into()))?;
        // Before its files: those of a scan that is there already must stay as they are.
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
        place.make(0o777).map_err(failed(&place))?;
        let key: [u8; 32] = rand::random();
        let (rules, key, ignored) = (rules.json.as_bytes(), hex(&key), ignored.map(|text| (IGNORED, text)));
        for (name, text) in [("rules.json", rules), ("key", key.as_bytes())].into_iter().chain(ignored) {
            place.write(name, text).map_err(failed(&place))?;
        }
        client.register_shards(client.op_id(), run, vec![ShardSpec::new("files", "", "")], true).await?;
        Ok(())
    }

    /// What a run is about, as its starter said.
    pub async fn of(client: &Client, run: &str) -> Result<Self, ClusterError> {
        let info = client.get_run(run, Consistency::Linearizable).await?.value;
        serde_json::from_slice(&info.metadata).map_err(|_| ClusterError::NoScan(run.to_owned()))
    }

    /// The run's own place within the results.
    fn place(&self, run: &str) -> Result<Place, ClusterError> {
        Ok(Place::open(&self.results, &self.access).map_err(failed(self.results.display()))?.join(run))
    }

    /// The files to scan. An empty folder is more likely a missing one: nothing found would be a lie.
    pub fn source(&self) -> Result<Source, ClusterError> {
        if let Some(address) = Address::parse(&self.source) {
            let objects = Objects::open(&address, &self.access, &self.exclude, Some(&self.results));
            return Ok(Source::Bucket(Box::new(objects.map_err(failed(address))?)));
        }
        let mut entries = fs::read_dir(&self.source).map_err(failed(self.source.display()))?;
        if entries.next().is_none() {
            return Err(ClusterError::Empty(self.source.clone()));
        }
        let filter = Filter::new(&self.source, &self.exclude, self.gitignore, Some(&self.results))?;
        Ok(Source::Folder(self.source.clone(), filter))
    }

    fn read(&self, run: &str, name: &str) -> Result<(String, String), ClusterError> {
        let place = self.place(run)?;
        let file = format!("{place}/{name}");
        let text = place.read(name).and_then(|text| String::from_utf8(text).map_err(io::Error::other));
        Ok((text.map_err(failed(&file))?, file))
    }

    pub fn rules(&self, run: &str) -> Result<Rules, ClusterError> {
        let (text, file) = self.read(run, "rules.json")?;
        Ok(Rules::from_json(&file, &text)?)
    }

    pub fn key(&self, run: &str) -> Result<SecretKey, ClusterError> {
        let (text, file) = self.read(run, "key")?;
        let key = from_hex(text.trim()).and_then(|key| key.try_into().ok());
        key.map(SecretKey::new).ok_or_else(|| failed(&file)(io::ErrorKind::InvalidData.into()))
    }

    /// The `.gitleaksignore` that the source had at the start: the report is the same on machines without the source.
    pub fn ignored(&self, run: &str) -> Result<Option<Vec<u8>>, ClusterError> {
        let place = self.place(run)?;
        let seen = place.see(IGNORED).map_err(failed(format!("{place}/{IGNORED}")))?;
        Ok(seen.map(|(text, _)| text))
    }

    fn store(&self, run: &str) -> Result<PageStore, ClusterError> {
        let place = self.place(run)?.join("pages");
        PageStore::new(place.clone()).map_err(failed(place))
    }
}
