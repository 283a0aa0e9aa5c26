//! The token that identifies a client. Its issuer rewrites the file before the token expires.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tonic::metadata::{Ascii, MetadataValue};

use crate::error::Error;

/// How often the file is reloaded.
const LOOK: Duration = Duration::from_secs(5);

/// The token in a file. Clones share it.
#[derive(Clone)]
pub(crate) struct Token(Arc<Inner>);

struct Inner {
    file: PathBuf,
    /// The token and its load time. `None` forces a reload.
    state: Mutex<(MetadataValue<Ascii>, Option<Instant>)>,
}

impl Token {
    pub(crate) fn open(file: PathBuf) -> Result<Self, Error> {
        let state = Mutex::new((read(&file)?, Some(Instant::now())));
        Ok(Token(Arc::new(Inner { file, state })))
    }

    /// The value of the `authorization` header.
    pub(crate) fn fresh(&self) -> MetadataValue<Ascii> {
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (value, looked) = &mut *state;
        if looked.is_none_or(|at| at.elapsed() >= LOOK) {
            // The file may be half written. In that case, keep the old token.
            if let Ok(new) = read(&self.0.file) {
                *value = new;
            }
            *looked = Some(Instant::now());
        }
        value.clone()
    }

    /// Makes the next call reload the file.
    pub(crate) fn refused(&self) {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner).1 = None;
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Token").field(&self.0.file).finish()
    }
}

fn read(file: &Path) -> Result<MetadataValue<Ascii>, Error> {
    let bad =
        |problem: String| Error::own("INVALID_ARGUMENT", true, format!("token-file: {}: {problem}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|error| bad(error.to_string()))?;
    let token = text.trim_start_matches('\u{feff}').trim();
    let is_token = token.split('.').count() == 3 && !token.contains(char::is_whitespace);
    let value = Some(format!("Bearer {token}")).filter(|_| is_token).and_then(|value| value.parse().ok());
    let mut value: MetadataValue<Ascii> = value.ok_or_else(|| bad("it holds no token (JWT)".into()))?;
    value.set_sensitive(true);
    Ok(value)
}
