//! A client for S3-compatible stores: AWS, MinIO, Ceph, R2, SeaweedFS and Google Cloud Storage.
//!
//! Every key is sent unchanged, even if it contains `//` or `..`. That rules out clients that normalize URLs, in which
//! such a key could even address another host.

mod access;
mod credentials;
mod error;
mod listing;
mod object;
mod profile;
mod request;
mod runtime;
mod sign;

pub use access::Access;
pub use error::BucketError;
pub use listing::{Entry, MAX_PAGE};
pub use object::Object;

use credentials::Credentials;
use profile::Profile;
use request::{Request, Timeouts, agent};
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use ureq::http::{Method, Uri};

/// The size limit for a response that is read into memory.
const MAX_RESPONSE: u64 = 1 << 30;

/// `s3://bucket/path`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub bucket: String,
    /// The path within the bucket, without a leading or trailing slash.
    pub path: String,
}

impl Address {
    /// Returns `None` for a local path.
    pub fn parse(path: &Path) -> Option<Self> {
        let rest = path.to_str()?.strip_prefix("s3://")?;
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        Some(Self { bucket: bucket.to_owned(), path: path.trim_matches('/').to_owned() })
    }

    /// The prefix of the keys below this path: empty, or with a trailing slash.
    pub fn prefix(&self) -> String {
        if self.path.is_empty() { String::new() } else { format!("{}/", self.path) }
    }

    pub fn to_path(&self) -> PathBuf {
        self.to_string().into()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}", self.bucket)?;
        if self.path.is_empty() { Ok(()) } else { write!(f, "/{}", self.path) }
    }
}

/// A client for one bucket. Clones share connections.
#[derive(Clone)]
pub struct Bucket(Arc<Inner>);

struct Inner {
    name: String,
    /// The endpoint URL. `None` for AWS.
    endpoint: Option<String>,
    configured: Location,
    /// Set when the store reports that the bucket is in another region.
    redirected: OnceLock<Location>,
    agent: ureq::Agent,
    timeouts: Timeouts,
    context: reqsign_core::Context,
    credentials: Credentials,
    /// Whether the store has ever responded.
    reached: AtomicBool,
    /// Set once the whole bucket is unusable.
    failure: OnceLock<BucketError>,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({} at {})", self.0.name, self.location().server)
    }
}

/// The URL to which a bucket's requests are sent.
struct Location {
    /// The scheme and host.
    server: String,
    /// The URL path before a key.
    root: String,
    region: String,
}

impl Location {
    fn new(name: &str, endpoint: Option<&str>, region: String) -> Result<Self, BucketError> {
        // AWS's wildcard certificate does not cover bucket names with dots.
        let own_host = endpoint.is_none() && !name.contains(['.', '_']);
        let endpoint = endpoint.map_or_else(|| access::aws_endpoint("s3", &region), str::to_owned);
        let invalid = || {
            BucketError::Store(format!("--endpoint {endpoint}: must begin with http:// or https:// and include a host"))
        };
        let uri: Uri = endpoint.parse().map_err(|_| invalid())?;
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.authority()) else {
            return Err(invalid());
        };
        // The default port is not part of the signed host.
        let default_port = if scheme == "http" { ":80" } else { ":443" };
        let host = host.as_str().strip_suffix(default_port).unwrap_or(host.as_str());
        let path = uri.path().trim_end_matches('/');
        let (host, root) = if own_host {
            (format!("{name}.{host}"), "/".into())
        } else {
            (host.to_owned(), format!("{path}/{name}/"))
        };
        Ok(Self { server: format!("{scheme}://{host}"), root, region })
    }
}

/// The condition under which an object is written.
#[derive(Clone, Copy, Debug)]
pub enum Precondition<'a> {
    Always,
    /// Only if the object does not exist.
    New,
    /// Only if the object has this ETag.
    Is(&'a str),
}

impl Bucket {
    /// Creates the client without sending a request.
    pub fn open(name: &str, access: &Access) -> Result<Self, BucketError> {
        Self::with(name, access, Timeouts::default())
    }

    fn with(name: &str, access: &Access, timeouts: Timeouts) -> Result<Self, BucketError> {
        let valid = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        if name.is_empty() || !name.bytes().all(valid) {
            return Err(BucketError::Store(format!("s3://{name}: {name:?} is not a valid bucket name")));
        }
        let profile = Profile::selected()?;
        let access = access.resolve_with(&profile);
        let agent = agent(&timeouts, &profile)?;
        Ok(Self(Arc::new(Inner {
            name: name.to_owned(),
            configured: Location::new(name, access.endpoint.as_deref(), access.region.unwrap_or_default())?,
            endpoint: access.endpoint,
            redirected: OnceLock::new(),
            context: runtime::context(&agent),
            agent,
            timeouts,
            credentials: Credentials::default(),
            reached: AtomicBool::new(false),
            failure: OnceLock::new(),
        })))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    fn location(&self) -> &Location {
        self.0.redirected.get().unwrap_or(&self.0.configured)
    }

    /// The error that made the whole bucket unusable, if there was one.
    pub fn failure(&self) -> Option<&BucketError> {
        self.0.failure.get()
    }

    /// An object's content and ETag.
    pub fn get(&self, key: &str) -> Result<(Vec<u8>, String), BucketError> {
        self.send(&Request::new(Method::GET, key), |response| {
            let tag = header(&response, "etag").to_owned();
            Ok((read_body(response)?, tag))
        })
    }

    /// The first bytes of a non-empty object.
    pub fn head(&self, key: &str, bytes: u64) -> Result<Vec<u8>, BucketError> {
        let headers = [("range", format!("bytes=0-{}", bytes.saturating_sub(1)))];
        self.send(&Request { headers: &headers, ..Request::new(Method::GET, key) }, read_body)
    }

    /// Writes an object and returns its ETag, or [`BucketError::Changed`] if the precondition fails.
    pub fn put(&self, key: &str, content: &[u8], precondition: Precondition<'_>) -> Result<String, BucketError> {
        let headers = match precondition {
            Precondition::Always => vec![],
            Precondition::New => vec![("if-none-match", "*".to_owned())],
            Precondition::Is(tag) => vec![("if-match", tag.to_owned())],
        };
        let request = Request { headers: &headers, body: content, ..Request::new(Method::PUT, key) };
        let put = self.send(&request, |response| Ok(header(&response, "etag").to_owned()));
        match put {
            // If the first response was lost, the retry conflicts with our own write.
            Err(BucketError::Changed) => match self.get(key) {
                Ok((stored, tag)) if stored == content => Ok(tag),
                _ => Err(BucketError::Changed),
            },
            other => other,
        }
    }

    pub fn delete(&self, key: &str) -> Result<(), BucketError> {
        match self.send(&Request::new(Method::DELETE, key), |_| Ok(())) {
            Err(BucketError::Missing) => Ok(()),
            other => other,
        }
    }

    /// Records that the whole bucket is unusable.
    pub(crate) fn fail(&self, message: &str) -> BucketError {
        let error = BucketError::Store(format!("s3://{}: {message}", self.0.name));
        self.0.failure.get_or_init(|| error).clone()
    }
}

type Response = ureq::http::Response<ureq::Body>;

fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn read_body(response: Response) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    response.into_body().into_with_config().limit(MAX_RESPONSE).reader().read_to_end(&mut content)?;
    Ok(content)
}

#[cfg(test)]
mod tests;
