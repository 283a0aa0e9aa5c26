//! Names that others gave: in tokens, and in certificates such as SPIFFE's. One file says whose tokens count, another one what each name
//! may do. Both are read again when they change.

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_core::coordination::Invalid;

use super::grants::Grants;
use super::tokens::{Claims, Keys};

/// For whom tokens are made, unless somebody says otherwise.
const AUDIENCE: &str = "gossip";

/// How far clocks may be apart. The library allows as much.
const LEEWAY_S: f64 = 60.0;

/// So many tokens are remembered, so that a signature is not checked with every call.
const MOST: usize = 1_000;

/// Whom to believe, and what each may do. Clones share it. By default nobody.
#[derive(Clone, Debug, Default)]
pub(super) struct Names(Option<Arc<Inner>>);

struct Inner {
    keys: Option<PathBuf>,
    grants: PathBuf,
    audience: String,
    state: Mutex<State>,
}

struct State {
    bytes: Bytes,
    keys: Option<Keys>,
    grants: Grants,
    /// Good tokens, with what they allow.
    seen: HashMap<String, (Claims, Vec<String>)>,
}

#[derive(PartialEq, Eq)]
struct Bytes {
    keys: Option<Vec<u8>>,
    grants: Vec<u8>,
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Names").field("keys", &self.keys).field("grants", &self.grants).finish_non_exhaustive()
    }
}

impl Names {
    /// As the flags say.
    ///
    /// # Errors
    /// The flag at fault, and why.
    pub(super) fn open(
        keys: Option<PathBuf>,
        grants: Option<PathBuf>,
        audience: Option<String>,
    ) -> Result<Self, Invalid> {
        if audience.is_some() && keys.is_none() {
            return Err(Invalid::new("--token-audience", "says something only beside --token-keys"));
        }
        let Some(grants) = grants else {
            return match keys {
                None => Ok(Names::default()),
                Some(_) => Err(Invalid::new("--grants", "is missing: it says what the holder of a token may do")),
            };
        };
        let state = Mutex::new(State::read(keys.as_deref(), &grants)?);
        let audience = audience.unwrap_or_else(|| AUDIENCE.into());
        Ok(Names(Some(Arc::new(Inner { keys, grants, audience, state }))))
    }

    /// Reads the files again. `true`: they have changed and count from now on.
    ///
    /// # Errors
    /// They have changed and cannot be used: what was known before stays.
    pub(super) fn look(&self) -> Result<bool, Invalid> {
        let Some(inner) = &self.0 else { return Ok(false) };
        let bytes = Bytes::read(inner.keys.as_deref(), &inner.grants)?;
        if inner.lock().bytes == bytes {
            return Ok(false);
        }
        let state = State::of(bytes, inner.keys.as_deref(), &inner.grants)?;
        *inner.lock() = state;
        Ok(true)
    }

    /// The URIs of a certificate, with those of the roles that its other names have here.
    pub(super) fn certified(&self, mut uris: Vec<String>) -> Vec<String> {
        if let Some(inner) = &self.0 {
            let state = inner.lock();
            let granted: Vec<_> = uris.iter().flat_map(|uri| state.grants.of(uri)).cloned().collect();
            uris.extend(granted);
        }
        uris
    }

    /// Whether callers may show tokens.
    pub(super) fn take_tokens(&self) -> bool {
        self.0.as_ref().is_some_and(|inner| inner.keys.is_some())
    }

    /// A token's subject, and the URIs of its roles.
    ///
    /// # Errors
    /// Why it has none.
    pub(super) fn shown(&self, token: &str) -> Result<(String, Vec<String>), String> {
        let no_tokens = || "this node takes no tokens".to_owned();
        let inner = self.0.as_ref().ok_or_else(no_tokens)?;
        let mut state = inner.lock();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        if let Some((claims, uris)) = state.seen.get(token).filter(|(claims, _)| now < claims.exp + LEEWAY_S) {
            return Ok((claims.sub.clone(), uris.clone()));
        }
        let claims = state.keys.as_ref().ok_or_else(no_tokens)?.verify(token, &inner.audience)?;
        let uris = state.grants.of(&claims.sub).to_vec();
        if uris.is_empty() {
            return Err(format!("the token is {:?}'s, who may do nothing here: see the node's --grants", claims.sub));
        }
        if state.seen.len() >= MOST {
            state.seen.clear();
        }
        let subject = claims.sub.clone();
        state.seen.insert(token.to_owned(), (claims, uris.clone()));
        Ok((subject, uris))
    }
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Bytes {
    fn read(keys: Option<&Path>, grants: &Path) -> Result<Self, Invalid> {
        let read = |flag, file: &Path| std::fs::read(file).map_err(|error| wrong(flag, file, error));
        let keys = keys.map(|file| read("--token-keys", file)).transpose()?;
        Ok(Bytes { keys, grants: read("--grants", grants)? })
    }
}

impl State {
    fn read(keys: Option<&Path>, grants: &Path) -> Result<Self, Invalid> {
        State::of(Bytes::read(keys, grants)?, keys, grants)
    }

    fn of(bytes: Bytes, keys_file: Option<&Path>, grants_file: &Path) -> Result<Self, Invalid> {
        let grants = Grants::read(&bytes.grants).map_err(|problem| wrong("--grants", grants_file, problem))?;
        let keys = match (&bytes.keys, keys_file) {
            (Some(keys), Some(file)) => Some(Keys::read(keys).map_err(|problem| wrong("--token-keys", file, problem))?),
            _ => None,
        };
        Ok(State { bytes, keys, grants, seen: HashMap::new() })
    }
}

fn wrong(flag: &str, file: &Path, problem: impl fmt::Display) -> Invalid {
    Invalid::new(flag, format!("{}: {problem}", file.display()))
}
