//! Caches AWS credentials, and refreshes them before they expire.

mod chain;
mod process;

use super::request::Failure;
use reqsign_aws_v4::Credential;
use reqsign_core::time::Timestamp;
use reqsign_core::{Context, SigningCredential};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time between attempts to refresh credentials that expire soon.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Keys {
    pub(super) credential: Credential,
    /// The variable, profile or service that provided the credential, for error messages.
    pub(super) origin: String,
}

#[derive(Default)]
pub(super) struct Credentials(Mutex<Option<Cached>>);

struct Cached {
    /// `None` for anonymous access.
    keys: Option<Arc<Keys>>,
    checked: Instant,
}

impl Credentials {
    /// Returns `None` if no credentials are configured, which is enough for a public bucket.
    pub(super) fn get(&self, context: &Context) -> Result<Option<Arc<Keys>>, Failure> {
        let mut cached = self.lock();
        let mut usable = None;
        if let Some(Cached { keys, checked }) = &mut *cached {
            let Some(current) = keys.as_ref().filter(|keys| !keys.credential.is_valid()) else {
                return Ok(keys.clone());
            };
            if current.credential.is_valid_at(Timestamp::now()) {
                if checked.elapsed() < REFRESH_INTERVAL {
                    return Ok(keys.clone());
                }
                *checked = Instant::now();
                usable = keys.clone();
            }
        }
        match chain::load(context) {
            Ok(keys) => Ok(cached.insert(Cached { keys: keys.map(Arc::new), checked: Instant::now() }).keys.clone()),
            // A failed refresh does not matter until the current credentials expire.
            Err(failure) => usable.map(Some).ok_or(failure),
        }
    }

    /// Makes the next request load the credentials again.
    pub(super) fn invalidate(&self) {
        *self.lock() = None;
    }

    #[cfg(test)]
    pub(super) fn set(&self, id: &str, secret: &str) {
        let keys = Keys::fixed(id, secret, None, "the test");
        *self.lock() = Some(Cached { keys: Some(Arc::new(keys)), checked: Instant::now() });
    }

    fn lock(&self) -> MutexGuard<'_, Option<Cached>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Keys {
    /// Keys without an expiry time.
    fn fixed(id: &str, secret: &str, token: Option<&str>, origin: &str) -> Self {
        let credential = Credential {
            access_key_id: id.to_owned(),
            secret_access_key: secret.to_owned(),
            session_token: token.map(str::to_owned),
            expires_in: None,
        };
        Self { credential, origin: origin.to_owned() }
    }
}

fn permanent(message: String) -> Failure {
    Failure::Permanent(super::BucketError::Store(message))
}
