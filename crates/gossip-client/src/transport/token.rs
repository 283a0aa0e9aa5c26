//! The token that identifies a client. Its issuer rewrites the file before the token expires.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use gossip_tls::MAX_TOKEN_BYTES;
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};

use crate::error::Error;

/// How often the file is reloaded.
const LOOK: Duration = Duration::from_secs(5);

const NO_TOKEN: &str = "the file contains no token (JWT)";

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

    /// A request with the `authorization` header, if the client has a token.
    pub(crate) fn request<T>(token: Option<&Token>, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = token {
            request.metadata_mut().insert("authorization", token.fresh());
        }
        request
    }

    fn fresh(&self) -> MetadataValue<Ascii> {
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (value, looked) = &mut *state;
        if looked.is_none_or(|at| at.elapsed() >= LOOK) {
            // The file may be partially written. In that case, keep the old token.
            if let Ok(new) = read(&self.0.file) {
                *value = new;
            }
            *looked = Some(Instant::now());
        }
        value.clone()
    }

    /// Forces the next call to reload the file.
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
    let bytes = gossip_tls::text::read(file).map_err(|error| bad(error.to_string()))?;
    let token = extract(&gossip_tls::text::decode(&bytes).map_err(bad)?).map_err(bad)?;
    let mut value: MetadataValue<Ascii> = format!("Bearer {token}").parse().map_err(|_| bad(NO_TOKEN.into()))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Extracts the token from a file's text. Tools may save it with quotes, a `Bearer` prefix or wrapped lines.
fn extract(text: &str) -> Result<String, String> {
    let text = text.trim().trim_matches(['"', '\'']);
    let text =
        text.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map_or(text, |(_, rest)| rest);
    let token: String = text.lines().map(str::trim).collect();
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || "-_.=".contains(c);
    if token.split('.').count() != 3 || !token.chars().all(is_base64) {
        return Err(NO_TOKEN.into());
    }
    if token.len() > MAX_TOKEN_BYTES {
        return Err(format!("the token has {} bytes; the limit is {MAX_TOKEN_BYTES}", token.len()));
    }
    Ok(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_parsed_from_common_file_formats() {
        for text in ["a.b.c", " a.b.c\n\n", "\"a.b.c\"\n", "Bearer a.b.c", "a.\nb.c\n"] {
            assert_eq!(extract(text).as_deref(), Ok("a.b.c"), "{text:?}");
        }
        for text in ["", "null", "a.b", "a.b.c\na.b.c", "{\"access_token\":\"a.b.c\"}", "error. Log in. Retry"] {
            assert_eq!(extract(text), Err(NO_TOKEN.into()), "{text:?}");
        }
        assert!(extract(&format!("a.{}.c", "b".repeat(MAX_TOKEN_BYTES))).unwrap_err().contains("the limit is 65536"));
    }
}
