//! A TLS configuration that is reloaded when its files change.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::config::{CertAndKey, Contents, Files, Problem, TlsConfig, valid_cas};
use crate::pem::Bundle;
use crate::text;

/// A client reloads its files before it connects, but no more often than this.
const CLIENT_RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A reloadable [`TlsConfig`]. Clones share it.
#[derive(Clone, Debug)]
pub struct Credentials(Arc<Inner>);

/// The result of a reload. If one file is broken and another has a valid change, both fields are set.
#[derive(Debug, Default)]
pub struct Reload {
    /// Whether a new configuration is in use.
    pub changed: bool,
    /// Why some of the files on disk are not in use.
    pub problem: Option<Problem>,
}

struct Inner {
    files: Files,
    /// The URI that the certificate must have, if these are a node's credentials.
    node_uri: Option<String>,
    state: Mutex<State>,
}

struct State {
    /// The file contents that `config` was built from.
    contents: Contents,
    config: Arc<TlsConfig>,
    last_reload: Instant,
    /// Whether the last reload found a mistake in the CA file.
    had_ca_mistake: bool,
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("files", &self.files).finish_non_exhaustive()
    }
}

fn read(field: &'static str, file: &Path) -> Result<Vec<u8>, Problem> {
    text::read(file).map_err(|e| Problem::new(field, file, e))
}

fn read_cas(files: &Files) -> (Bundle, Option<Problem>) {
    let (cas, mistake) = match text::read(&files.ca) {
        Ok(bytes) => valid_cas(&bytes),
        Err(error) => (Bundle::default(), Some(error.to_string())),
    };
    (cas, mistake.map(|mistake| Problem::new("ca", &files.ca, mistake)))
}

fn read_own(files: &Files) -> Result<Option<CertAndKey>, Problem> {
    files.own.as_ref().map(|(cert, key)| Ok((read("cert", cert)?, read("key", key)?))).transpose()
}

impl Credentials {
    /// Loads a client's credentials.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn client(files: Files) -> Result<Self, Problem> {
        Credentials::open(files, None)
    }

    /// Loads the credentials of the node with this URI. Its certificate must be valid now, as a server and as a client.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn node(uri: String, files: Files) -> Result<Self, Problem> {
        Credentials::open(files, Some(uri))
    }

    fn open(files: Files, node_uri: Option<String>) -> Result<Self, Problem> {
        let own = read_own(&files)?;
        let ca = match read_cas(&files) {
            (ca, None) => ca,
            (_, Some(mistake)) => return Err(mistake),
        };
        let contents = Contents { ca, own };
        let config = Arc::new(TlsConfig::new(&files, &contents, node_uri.as_deref())?);
        let state = Mutex::new(State { contents, config, last_reload: Instant::now(), had_ca_mistake: false });
        Ok(Credentials(Arc::new(Inner { files, node_uri, state })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The latest valid configuration.
    pub fn config(&self) -> Arc<TlsConfig> {
        Arc::clone(&self.lock().config)
    }

    /// Rereads the files. A problem with our own certificate or key does not delay the removal of a CA.
    ///
    /// Neither does a mistake in a node's CA file: only its valid entries apply. They do so from the second such
    /// reload on, because the first may have seen a half-written file. A client grants no access, and keeps its CAs.
    pub fn reload(&self) -> Reload {
        let Inner { files, node_uri, .. } = &*self.0;
        self.lock().last_reload = Instant::now();
        let old = self.lock().contents.clone();

        let (ca, ca_mistake) = read_cas(files);
        let had_mistake = std::mem::replace(&mut self.lock().had_ca_mistake, ca_mistake.is_some());
        let applies = ca_mistake.is_none() || (had_mistake && node_uri.is_some());
        let ca = if applies { ca } else { old.ca.clone() };

        let own = read_own(files);
        let mut problem = ca_mistake.or(own.as_ref().err().cloned());
        let own = own.unwrap_or_else(|_| old.own.clone());

        let candidates = [Contents { ca: ca.clone(), own }, Contents { ca, own: old.own.clone() }];
        for contents in candidates.into_iter().filter(|contents| *contents != old) {
            // The certificate in use is not verified again, because it may have expired or be from the removed CA.
            let node_uri = node_uri.as_deref().filter(|_| contents.own != old.own);
            match TlsConfig::new(files, &contents, node_uri) {
                Ok(config) => {
                    let mut state = self.lock();
                    state.contents = contents;
                    state.config = Arc::new(config);
                    return Reload { changed: true, problem };
                }
                Err(error) => problem = problem.or(Some(error)),
            }
        }
        Reload { changed: false, problem }
    }

    /// The configuration for a new connection. Clients reload here. Nodes reload in the background, and log the result.
    pub(crate) fn for_connecting(&self) -> Arc<TlsConfig> {
        let is_due = self.lock().last_reload.elapsed() >= CLIENT_RELOAD_INTERVAL;
        if is_due && self.0.node_uri.is_none() {
            // The files may be partially written, so a failure is not an error.
            self.reload();
        }
        self.config()
    }
}
