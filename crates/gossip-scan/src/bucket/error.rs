//! Turns a store's error responses into messages that say what to change.

use super::request::{Failure, Method, Request};
use super::sign::Keys;
use super::{Response, header};
use std::io::{self, Read};
use std::time::{Duration, SystemTime};

/// Errors are grouped by how a caller can react.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The object does not exist.
    #[error("vanished before it was read")]
    Missing,
    /// The object has a different ETag.
    #[error("changed while it was read")]
    Changed,
    /// This object cannot be read. Others may.
    #[error("{0}")]
    Object(String),
    /// Every request will fail until the user fixes what the message names.
    #[error("{0}")]
    Store(String),
}

impl From<BucketError> for io::Error {
    fn from(error: BucketError) -> Self {
        let kind = if error == BucketError::Missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
        Self::new(kind, error)
    }
}

/// Classifies a missing or incomplete response.
pub(super) fn unreachable(error: &ureq::Error, server: &str) -> Failure {
    let message = match error {
        ureq::Error::Timeout(_) => format!("{server} does not answer in time: check --endpoint and the network"),
        ureq::Error::HostNotFound => format!("there is no host {server}: check --endpoint and the region"),
        error if error.to_string().contains("ertificate") => {
            let message =
                format!("no TLS connection to {server}: {error}. AWS_CA_BUNDLE can name a file of certificates");
            return Failure::Permanent(BucketError::Store(message));
        }
        ureq::Error::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            let message = format!("{server} does not speak S3: {error}. Check --endpoint");
            return Failure::Permanent(BucketError::Store(message));
        }
        ureq::Error::Io(error) => format!("cannot reach {server}: {error}. Check --endpoint and the network"),
        error => format!("the request to {server} failed: {error}. Check --endpoint"),
    };
    Failure::Transient(message)
}

/// Stores reject signatures beyond this clock skew.
const LARGEST_SKEW: Duration = Duration::from_secs(300);

pub(super) struct ErrorResponse {
    status: u16,
    code: String,
    message: String,
    region: String,
    /// The store's clock less ours.
    ahead: Result<Duration, Duration>,
}

impl ErrorResponse {
    pub(super) fn read(response: Response) -> Self {
        let now = SystemTime::now();
        let clock = httpdate::parse_http_date(header(&response, "date")).unwrap_or(now);
        let region = header(&response, "x-amz-bucket-region").to_owned();
        let status = response.status().as_u16();
        let mut body = Vec::new();
        // What cannot be read explains nothing.
        _ = response.into_body().into_reader().take(64 << 10).read_to_end(&mut body);
        let text = String::from_utf8_lossy(&body);
        let document = roxmltree::Document::parse(&text).ok();
        let field = |name: &str| {
            let nodes = document.as_ref().map(|document| document.descendants());
            let found = nodes.into_iter().flatten().find(|node| node.tag_name().name() == name);
            found.and_then(|node| node.text()).unwrap_or_default().trim().to_owned()
        };
        Self {
            status,
            code: field("Code"),
            message: field("Message"),
            region: Some(region).filter(|region| !region.is_empty()).unwrap_or_else(|| field("Region")),
            ahead: clock.duration_since(now).map_err(|error| error.duration()),
        }
    }

    /// The bucket's region, if the store names a valid one other than `region`.
    pub(super) fn other_region(&self, region: &str) -> Option<&str> {
        // The name becomes part of a host name.
        let is_valid =
            !self.region.is_empty() && self.region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        (matches!(self.status, 301 | 307 | 400) && is_valid && self.region != region).then_some(&self.region)
    }

    pub(super) fn explain(&self, request: &Request<'_>, region: &str, keys: Option<&Keys>) -> Failure {
        let Self { status, code, message, .. } = self;
        let store = |message: String| Failure::Permanent(BucketError::Store(message));
        let from = keys.map_or("", |keys| keys.from.as_str());
        let detail =
            [code.as_str(), message].iter().filter(|text| !text.is_empty()).copied().collect::<Vec<_>>().join(": ");
        let detail = if detail.is_empty() { format!("status {status}") } else { detail };
        match (*status, code.as_str()) {
            (_, "NoSuchBucket") => store("there is no such bucket: check its name, --endpoint and the region".into()),
            (404, _) if request.key.is_empty() => store(format!("the endpoint is not an S3 service ({detail}): check --endpoint")),
            (404, _) => Failure::Permanent(BucketError::Missing),
            // Two writers at once; another content than before; or one that has become shorter.
            (409 | 412 | 416, _) => Failure::Permanent(BucketError::Changed),
            (_, "ExpiredToken" | "TokenRefreshRequired" | "ExpiredTokenException") => {
                Failure::Expired(format!("the keys from {from} have expired: sign in again"))
            }
            (500 | 502..=504 | 429, _) | (_, "RequestTimeout" | "SlowDown") => {
                Failure::Transient(format!("the store is overloaded or broken ({detail}): try later, or with fewer threads (-j)"))
            }
            _ if self.other_region(region).is_some() => {
                store(format!("the bucket is in region {0}, not {region}: set AWS_REGION={0}", self.region))
            }
            (301 | 307, _) => store(format!("the bucket is elsewhere ({detail}): check --endpoint and the region")),
            (400 | 403, _) if self.skew().is_some() || code == "RequestTimeTooSkewed" => {
                let apart = self.skew().map_or(String::new(), |(apart, side)| {
                    format!(" {} {side}", humantime::format_duration(Duration::from_secs(apart.as_secs())))
                });
                store(format!("this machine's clock is{} the store's: set the clock", or(&apart, " far from")))
            }
            (_, "InvalidAccessKeyId") => store(format!("the store does not know the key from {from}: check it")),
            (_, "SignatureDoesNotMatch") => {
                store(format!("the secret key from {from} does not belong to its access key: check both"))
            }
            (401 | 403, _) if keys.is_none() => store(
                "the bucket is not public, and no keys were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
                    .into(),
            ),
            (403, "InvalidObjectState") => {
                Failure::Permanent(BucketError::Object("is in an archive storage class: restore it first".into()))
            }
            (401 | 403, _) if request.method != Method::Put && !request.key.is_empty() => {
                Failure::Permanent(BucketError::Object("no permission".into()))
            }
            (401 | 403, _) => {
                let right = if request.method == Method::Put { "write to it (s3:PutObject)" } else { "list it (s3:ListBucket)" };
                store(format!("the keys from {from} do not give the right to {right}: ask for it, or take other keys"))
            }
            _ if request.method == Method::Get && !request.key.is_empty() => Failure::Permanent(BucketError::Object(detail)),
            _ => store(format!("the store refuses: {detail}")),
        }
    }

    fn skew(&self) -> Option<(Duration, &'static str)> {
        let (apart, side) = match self.ahead {
            Ok(ahead) => (ahead, "behind"),
            Err(behind) => (behind, "ahead of"),
        };
        (apart > LARGEST_SKEW).then_some((apart, side))
    }
}

fn or<'a>(text: &'a str, other: &'a str) -> &'a str {
    if text.is_empty() { other } else { text }
}
