//! The token keys and the grants. Each is reloaded on its own, so an error in one does not delay a change to the other.

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_common::roles::Role;
use gossip_core::coordination::Invalid;
use gossip_tls::MAX_TOKEN_BYTES;
use sha2::{Digest, Sha256};

use super::grants::GrantsFile;
use super::issuer::{Issuer, Undecided, read_file};
use super::jwks::KeySet;
use super::tokens::{self, TokenError, VerifiedToken};

const DEFAULT_AUDIENCE: &str = "gossip";

/// The number of verified tokens to cache, so that a signature is not checked on every request.
const CACHE_SIZE: usize = 10_000;

/// Which tokens are valid, and which roles each subject has. Clones share this state.
/// The default accepts no tokens and grants no roles.
#[derive(Clone, Debug, Default)]
pub(super) struct Policy(Option<Arc<Inner>>);

struct Inner {
    keys: Option<Keys>,
    grants: GrantsFile,
    audience: String,
    expected_issuer: Option<String>,
    /// Verified tokens, keyed by SHA-256 because tokens can be large.
    cache: Mutex<HashMap<[u8; 32], Arc<VerifiedToken>>>,
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policy").field("grants", &self.grants.path).finish_non_exhaustive()
    }
}

/// The source of the token keys.
pub(super) enum Keys {
    File(KeyFile),
    Issuer(Box<Issuer>),
}

impl Keys {
    /// Opens `--token-keys`, if it is given. The other two flags apply only to a URL.
    pub(super) fn open(
        source: Option<PathBuf>,
        ca: Option<PathBuf>,
        bearer: Option<PathBuf>,
    ) -> Result<Option<Self>, Invalid> {
        if let Some(url) = source.as_deref().and_then(Path::to_str).filter(|source| source.contains("://")) {
            return Ok(Some(Keys::Issuer(Box::new(Issuer::new(url, ca, bearer)?))));
        }
        if let Some(flag) = ca.map(|_| "--token-keys-ca").or(bearer.map(|_| "--token-keys-bearer")) {
            return Err(Invalid::new(flag, "requires a URL in --token-keys"));
        }
        source.map(|path| KeyFile::open(path).map(Keys::File)).transpose()
    }

    fn get(&self) -> Arc<KeySet> {
        match self {
            Keys::File(file) => file.get(),
            Keys::Issuer(issuer) => issuer.keys(),
        }
    }
}

/// The result of checking a token.
pub(super) enum Verdict {
    Valid(Arc<VerifiedToken>),
    Invalid(String),
    Undecided(Undecided),
}

impl Policy {
    /// Loads the files given by the flags.
    pub(super) fn open(
        keys: Option<Keys>,
        grants: Option<PathBuf>,
        audience: Option<String>,
        expected_issuer: Option<String>,
    ) -> Result<Self, Invalid> {
        if expected_issuer.is_some() && keys.is_none() {
            return Err(Invalid::new("--token-issuer", "requires --token-keys"));
        }
        if audience.is_some() && keys.is_none() {
            return Err(Invalid::new("--token-audience", "requires --token-keys"));
        }
        if expected_issuer.is_none() && matches!(keys, Some(Keys::Issuer(_))) {
            let problem = "is missing: set it to the `iss` of your tokens, because issuers may share the keys at a URL";
            return Err(Invalid::new("--token-issuer", problem));
        }
        let Some(grants) = grants else {
            return match keys {
                None => Ok(Policy::default()),
                Some(_) => Err(Invalid::new("--grants", "is missing: it maps token subjects to roles")),
            };
        };
        Ok(Policy(Some(Arc::new(Inner {
            grants: GrantsFile::open(grants)?,
            keys,
            audience: audience.unwrap_or_else(|| DEFAULT_AUDIENCE.into()),
            expected_issuer,
            cache: Mutex::default(),
        }))))
    }

    fn keys(&self) -> Option<&Keys> {
        self.0.as_ref()?.keys.as_ref()
    }

    /// The source of the keys, if it is a URL.
    pub(super) fn issuer(&self) -> Option<&Issuer> {
        match self.keys()? {
            Keys::File(_) => None,
            Keys::Issuer(issuer) => Some(issuer),
        }
    }

    /// Rereads the grants, if there are any. Returns whether they changed, and the file's first mistake.
    pub(super) fn reload_grants(&self) -> Option<(bool, Option<Invalid>)> {
        Some(self.0.as_ref()?.grants.reload())
    }

    /// Rereads the token keys, if there are any. Returns whether they changed, and any error.
    /// With an issuer, it blocks until a fetch is due.
    pub(super) fn reload_keys(&self) -> Option<(bool, Option<Invalid>)> {
        Some(match self.keys()? {
            Keys::File(file) => file.reload(),
            Keys::Issuer(issuer) => {
                let refreshed = issuer.refresh();
                (refreshed == Ok(true), refreshed.err())
            }
        })
    }

    /// The entries of the key set that cannot verify tokens.
    pub(super) fn ignored_keys(&self) -> Vec<Invalid> {
        let Some(keys) = self.keys() else { return Vec::new() };
        let source = match keys {
            Keys::File(file) => file.path.display().to_string(),
            Keys::Issuer(issuer) => issuer.url.to_string(),
        };
        keys.get().ignored.iter().map(|entry| Invalid::new("--token-keys", format!("{source}: {entry}"))).collect()
    }

    /// The roles that the grants file assigns to a subject.
    pub(super) fn granted(&self, subject: &str) -> Vec<Role> {
        self.0.as_ref().map(|inner| inner.grants.roles_of(subject)).unwrap_or_default()
    }

    /// Verifies a token's signature and claims. Returns `None` if this node does not accept tokens.
    pub(super) fn verify(&self, token: &str) -> Option<Verdict> {
        let inner = self.0.as_ref()?;
        let keys = self.keys()?.get();
        if token.len() > MAX_TOKEN_BYTES {
            return Some(Verdict::Invalid(format!(
                "the token has {} bytes; the limit is {MAX_TOKEN_BYTES}",
                token.len()
            )));
        }

        let digest = Sha256::digest(token).into();
        let mut cache = lock(&inner.cache);
        if let Some(cached) = cache.get(&digest).filter(|cached| cached.recheck(&keys).is_ok()) {
            return Some(Verdict::Valid(Arc::clone(cached)));
        }

        let verified = tokens::verify(token, &keys, &inner.audience)
            .and_then(|token| token.issued_by(inner.expected_issuer.as_deref()));
        Some(match (verified.map(Arc::new), self.keys()?) {
            (Ok(verified), _) => {
                if cache.len() >= CACHE_SIZE {
                    cache.clear();
                }
                cache.insert(digest, Arc::clone(&verified));
                Verdict::Valid(verified)
            }
            (Err(TokenError::Unmatched(problem)), Keys::Issuer(issuer)) => {
                issuer.report_unmatched(digest, &keys).map_or(Verdict::Invalid(problem), Verdict::Undecided)
            }
            (Err(error), _) => Verdict::Invalid(error.to_string()),
        })
    }

    /// The current roles of a token that was verified earlier, or why it has none.
    pub(super) fn token_roles(&self, token: &VerifiedToken) -> Result<Vec<Role>, String> {
        token.recheck(&self.keys().ok_or("this node does not accept tokens")?.get())?;
        let roles = self.granted(&token.subject);
        if roles.is_empty() {
            return Err(format!("the token's subject {:?} has no role in the node's --grants", token.subject));
        }
        Ok(roles)
    }
}

/// The keys of a file in `--token-keys`.
pub(super) struct KeyFile {
    path: PathBuf,
    current: Mutex<(String, Arc<KeySet>)>,
    /// Whether the last reload found the file unusable.
    was_unusable: AtomicBool,
}

impl KeyFile {
    fn open(path: PathBuf) -> Result<Self, Invalid> {
        let current = Mutex::new(read_keys(&path)?);
        Ok(KeyFile { path, current, was_unusable: AtomicBool::new(false) })
    }

    fn get(&self) -> Arc<KeySet> {
        Arc::clone(&lock(&self.current).1)
    }

    /// An unusable file gives no key, because the same edit may have removed one.
    /// That applies from the second such reload on, because the first may have seen a half-written file.
    fn reload(&self) -> (bool, Option<Invalid>) {
        let read = read_keys(&self.path);
        let mistake = read.as_ref().err().cloned();
        let was_unusable = self.was_unusable.swap(mistake.is_some(), Ordering::Relaxed);
        if mistake.is_some() && !was_unusable {
            return (false, mistake);
        }

        let (text, keys) = read.unwrap_or_default();
        let mut current = lock(&self.current);
        let has_changed = current.0 != text;
        if has_changed {
            *current = (text, keys);
        }
        (has_changed, mistake)
    }
}

fn read_keys(path: &Path) -> Result<(String, Arc<KeySet>), Invalid> {
    read_file("--token-keys", path, |bytes| {
        let text = gossip_tls::text::decode(bytes)?;
        let keys = KeySet::parse(&text)?;
        Ok((text, Arc::new(keys)))
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
