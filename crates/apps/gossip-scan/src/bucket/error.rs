//! Converts an object store's error responses into actionable messages.

use super::credentials::Keys;
use super::request::{Failure, Request};
use super::{Response, header};
use std::io::{self, Read};
use std::time::{Duration, SystemTime};
use ureq::http::Method;

/// Errors are grouped by how a caller can react.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The object does not exist.
    #[error("vanished before it was read")]
    Missing,
    /// The object has a different ETag.
    #[error("changed while it was read")]
    Changed,
    /// This object cannot be read. Other objects may be readable.
    #[error("{0}")]
    Object(String),
    /// Every request will fail until the user fixes the problem that the message describes.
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
        ureq::Error::Timeout(_) => format!("{server} timed out: check --endpoint and the network"),
        ureq::Error::HostNotFound => format!("cannot resolve {server}: check --endpoint and the region"),
        error if error.to_string().contains("ertificate") => {
            let message =
                format!("the TLS connection to {server} failed: {error}. Set AWS_CA_BUNDLE to trust another CA");
            return Failure::Permanent(BucketError::Store(message));
        }
        ureq::Error::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            let message = format!("{server} is not an S3 service: {error}. Check --endpoint");
            return Failure::Permanent(BucketError::Store(message));
        }
        ureq::Error::Io(error) => format!("cannot reach {server}: {error}. Check --endpoint and the network"),
        error => format!("the request to {server} failed: {error}. Check --endpoint"),
    };
    Failure::Transient(message)
}

/// Stores reject signatures beyond this clock skew.
const MAX_SKEW: Duration = Duration::from_secs(300);

pub(super) struct ErrorResponse {
    status: u16,
    code: String,
    message: String,
    region: String,
    /// How far the store's clock is ahead of ours, or behind it (`Err`).
    ahead: Result<Duration, Duration>,
}

impl ErrorResponse {
    pub(super) fn read(response: Response) -> Self {
        let now = SystemTime::now();
        let clock = httpdate::parse_http_date(header(&response, "date")).unwrap_or(now);
        let region = header(&response, "x-amz-bucket-region").to_owned();
        let status = response.status().as_u16();
        let mut body = Vec::new();
        // If the body is unreadable, the status alone describes the error.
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

    /// The bucket's region, if the store reports a valid one other than `region`.
    pub(super) fn other_region(&self, region: &str) -> Option<&str> {
        // The region becomes part of a host name.
        let is_valid =
            !self.region.is_empty() && self.region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        (matches!(self.status, 301 | 307 | 400) && is_valid && self.region != region).then_some(&self.region)
    }

    pub(super) fn explain(&self, request: &Request<'_>, region: &str, keys: Option<&Keys>) -> Failure {
        let Self { status, code, message, .. } = self;
        let store = |message: String| Failure::Permanent(BucketError::Store(message));
        let origin = keys.map_or("", |keys| keys.origin.as_str());
        let detail =
            [code.as_str(), message].iter().filter(|text| !text.is_empty()).copied().collect::<Vec<_>>().join(": ");
        let detail = if detail.is_empty() { format!("status {status}") } else { detail };
        match (*status, code.as_str()) {
            (_, "NoSuchBucket") => store("there is no such bucket: check its name, --endpoint and the region".into()),
            (404, _) if request.key.is_empty() => store(format!("the endpoint is not an S3 service ({detail}): check --endpoint")),
            (404, _) => Failure::Permanent(BucketError::Missing),
            // A concurrent write, a changed ETag, or an object that shrank.
            (409 | 412 | 416, _) => Failure::Permanent(BucketError::Changed),
            (_, "ExpiredToken" | "TokenRefreshRequired" | "ExpiredTokenException") => {
                Failure::Expired(format!("the credentials from {origin} have expired: sign in again"))
            }
            (500 | 502..=504 | 429, _) | (_, "RequestTimeout" | "SlowDown") => {
                Failure::Transient(format!("the store is overloaded or failing ({detail}): try later, or with fewer threads (-j)"))
            }
            _ if self.other_region(region).is_some() => {
                store(format!("the bucket is in region {0}, not {region}: set AWS_REGION={0}", self.region))
            }
            (301 | 307, _) => store(format!("the store redirected the request ({detail}): check --endpoint and the region")),
            (400 | 403, _) if self.skew().is_some() || code == "RequestTimeTooSkewed" => {
                let offset = self.skew().map_or("far from".into(), |(offset, side)| {
                    format!("{} {side}", humantime::format_duration(Duration::from_secs(offset.as_secs())))
                });
                store(format!("this machine's clock is {offset} the store's: set the clock"))
            }
            (_, "InvalidAccessKeyId") => store(format!("the store does not recognize the access key from {origin}: check it")),
            (_, "SignatureDoesNotMatch") => {
                store(format!("the secret key from {origin} does not match its access key: check both"))
            }
            (401 | 403, _) if keys.is_none() => store(
                "the bucket is not public, and no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
                    .into(),
            ),
            (403, "InvalidObjectState") => {
                Failure::Permanent(BucketError::Object("is in an archive storage class: restore it first".into()))
            }
            (401 | 403, _) if request.method != Method::PUT && !request.key.is_empty() => {
                Failure::Permanent(BucketError::Object("no permission".into()))
            }
            (401 | 403, _) => {
                let action = if request.method == Method::PUT { "write to it (s3:PutObject)" } else { "list it (s3:ListBucket)" };
                store(format!("the credentials from {origin} are not authorized to {action}"))
            }
            _ if request.method == Method::GET && !request.key.is_empty() => Failure::Permanent(BucketError::Object(detail)),
            _ => store(format!("the store rejected the request: {detail}")),
        }
    }

    fn skew(&self) -> Option<(Duration, &'static str)> {
        let (offset, side) = match self.ahead {
            Ok(ahead) => (ahead, "behind"),
            Err(behind) => (behind, "ahead of"),
        };
        (offset > MAX_SKEW).then_some((offset, side))
    }
}
