//! Objects in a store that speaks S3: those of AWS, MinIO, Ceph, R2, and GCS by that face of it.
//!
//! Every key reaches the store as it is, also one with `//` or `..` in it. That rules out clients whose type for addresses
//! tidies them up: a key of theirs could even lead to another host.

mod access;
mod ask;
mod error;
mod object;
mod sign;

pub use access::Access;
pub use error::BucketError;
pub use object::Object;

use access::Profile;
use ask::{Ask, Method, Patience, agent};
use sign::Keys;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use ureq::http::Uri;

/// What no answer of ours exceeds that is read as a whole.
const LARGEST: u64 = 1 << 30;

/// `s3://bucket/path`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub bucket: String,
    /// Without slashes at its ends.
    pub path: String,
}

impl Address {
    /// None: this is the path of a file.
    pub fn parse(path: &Path) -> Option<Self> {
        let rest = path.to_str()?.strip_prefix("s3://")?;
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        Some(Self { bucket: bucket.to_owned(), path: path.trim_matches('/').to_owned() })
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

/// A bucket that can be asked. Copies share connections.
#[derive(Clone)]
pub struct Bucket(Arc<Inner>);

struct Inner {
    name: String,
    /// Scheme and host.
    server: String,
    host: String,
    /// What stands before a key in the path of its address.
    root: String,
    region: String,
    agent: ureq::Agent,
    patience: Patience,
    /// `None` until the keys are looked up. `Some(None)` means anonymous access.
    keys: Mutex<Option<Option<Keys>>>,
    /// Whether the store has answered yet.
    reached: AtomicBool,
    /// Why nothing can be had any more.
    failure: OnceLock<BucketError>,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({} at {})", self.0.name, self.0.server)
    }
}

/// An object's entry in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    pub size: u64,
    /// Another content has another one.
    pub tag: String,
}

/// A part of a listing.
#[derive(Debug, Default)]
pub struct Listing {
    pub entries: Vec<Entry>,
    pub more: bool,
}

/// When to write an object.
#[derive(Clone, Copy, Debug)]
pub enum When<'a> {
    Always,
    /// There is none yet.
    New,
    /// It has this tag.
    Is(&'a str),
}

impl Bucket {
    /// Asks nothing yet.
    pub fn open(name: &str, access: &Access) -> Result<Self, BucketError> {
        Self::with(name, access, Patience::default())
    }

    fn with(name: &str, access: &Access, patience: Patience) -> Result<Self, BucketError> {
        let valid = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        if name.is_empty() || !name.bytes().all(valid) {
            return Err(BucketError::Store(format!("s3://{name}: {name:?} cannot be the name of a bucket")));
        }
        let profile = Profile::read()?;
        let access = access.settled(&profile);
        let region = access.region.unwrap_or_default();
        let (endpoint, own_host) = match &access.endpoint {
            Some(endpoint) => (endpoint.clone(), false),
            // A certificate for the buckets' hosts does not hold for names with dots.
            None => (access::endpoint_of_aws(&region), !name.contains(['.', '_'])),
        };
        let invalid = || {
            BucketError::Store(format!("--endpoint {endpoint}: must begin with http:// or https:// and name a host"))
        };
        let uri: Uri = endpoint.parse().map_err(|_| invalid())?;
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.authority()) else {
            return Err(invalid());
        };
        // A port that goes without saying is not part of the name that is signed.
        let usual = if scheme == "http" { ":80" } else { ":443" };
        let host = host.as_str().strip_suffix(usual).unwrap_or(host.as_str());
        let path = uri.path().trim_end_matches('/');
        let (host, root) =
            if own_host { (format!("{name}.{host}"), "/".into()) } else { (host.into(), format!("{path}/{name}/")) };
        Ok(Self(Arc::new(Inner {
            name: name.to_owned(),
            server: format!("{scheme}://{host}"),
            host,
            root,
            region,
            agent: agent(&patience, &profile)?,
            patience,
            keys: Mutex::new(None),
            reached: AtomicBool::new(false),
            failure: OnceLock::new(),
        })))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Why nothing can be had from this bucket any more, if that is so.
    pub fn failure(&self) -> Option<&BucketError> {
        self.0.failure.get()
    }

    /// Up to `most` objects whose keys begin with `prefix` and come after `after`, in the byte order of their keys.
    pub fn list(&self, prefix: &str, after: &str, most: usize) -> Result<Listing, BucketError> {
        let most = most.to_string();
        let mut query = vec![("encoding-type", "url"), ("list-type", "2"), ("max-keys", &most), ("prefix", prefix)];
        query.extend((!after.is_empty()).then_some(("start-after", after)));
        let ask = Ask { query: &query, ..Ask::new(Method::Get, "") };
        let listing = self.ask(&ask, |answer| read_listing(&whole(answer)?))?;
        let keys = std::iter::once(after).chain(listing.entries.iter().map(|entry| entry.key.as_str()));
        if !keys.is_sorted_by(|a, b| a < b || a.is_empty()) || (listing.more && listing.entries.is_empty()) {
            return Err(
                self.fail("the store does not list objects in the order of their keys, so it cannot be scanned")
            );
        }
        Ok(listing)
    }

    /// An object's content and tag.
    pub fn get(&self, key: &str) -> Result<(Vec<u8>, String), BucketError> {
        self.ask(&Ask::new(Method::Get, key), |answer| {
            let tag = header(&answer, "etag").to_owned();
            Ok((whole(answer)?, tag))
        })
    }

    /// The first bytes of an object that is not empty.
    pub fn head(&self, key: &str, bytes: u64) -> Result<Vec<u8>, BucketError> {
        let headers = [("range", format!("bytes=0-{}", bytes.saturating_sub(1)))];
        self.ask(&Ask { headers: &headers, ..Ask::new(Method::Get, key) }, whole)
    }

    /// Writes an object and returns its tag. [`BucketError::Changed`]: it is not as `when` says.
    pub fn put(&self, key: &str, content: &[u8], when: When<'_>) -> Result<String, BucketError> {
        let headers = match when {
            When::Always => vec![],
            When::New => vec![("if-none-match", "*".to_owned())],
            When::Is(tag) => vec![("if-match", tag.to_owned())],
        };
        let ask = Ask { headers: &headers, body: content, ..Ask::new(Method::Put, key) };
        let put = self.ask(&ask, |answer| Ok(header(&answer, "etag").to_owned()));
        match put {
            // The first answer may have been lost: then it is our own content that is in the way.
            Err(BucketError::Changed) => match self.get(key) {
                Ok((there, tag)) if there == content => Ok(tag),
                _ => Err(BucketError::Changed),
            },
            other => other,
        }
    }

    pub fn delete(&self, key: &str) -> Result<(), BucketError> {
        match self.ask(&Ask::new(Method::Delete, key), |_| Ok(())) {
            Err(BucketError::Missing) => Ok(()),
            other => other,
        }
    }

    /// Notes that nothing can be had any more.
    fn fail(&self, words: &str) -> BucketError {
        let error = BucketError::Store(format!("s3://{}: {words}", self.0.name));
        self.0.failure.get_or_init(|| error).clone()
    }
}

type Answer = ureq::http::Response<ureq::Body>;

fn header<'a>(answer: &'a Answer, name: &str) -> &'a str {
    answer.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn whole(answer: Answer) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    answer.into_body().into_with_config().limit(LARGEST).reader().read_to_end(&mut content)?;
    Ok(content)
}

fn read_listing(xml: &[u8]) -> io::Result<Listing> {
    let invalid =
        |what: String| io::Error::new(io::ErrorKind::InvalidData, format!("its response is not a listing: {what}"));
    let text = std::str::from_utf8(xml).map_err(|error| invalid(error.to_string()))?;
    let document = roxmltree::Document::parse(text).map_err(|error| invalid(error.to_string()))?;
    let root = document.root_element();
    if root.tag_name().name() != "ListBucketResult" {
        return Err(invalid(format!("it has a {:?}", root.tag_name().name())));
    }
    // Stores differ in the namespace.
    let child = |of: roxmltree::Node<'_, '_>, name: &str| {
        let found = of.children().find(|node| node.tag_name().name() == name);
        found.and_then(|node| node.text().map(str::to_owned)).unwrap_or_default()
    };
    let encoded = child(root, "EncodingType") == "url";
    let entry = |node| {
        let key = child(node, "Key");
        let key = if encoded { decode(&key) } else { key };
        let size = child(node, "Size").parse().map_err(|_| invalid(format!("{key:?} has no size")))?;
        Ok(Entry { key, size, tag: child(node, "ETag") })
    };
    let entries = root.children().filter(|node| node.tag_name().name() == "Contents").map(entry);
    Ok(Listing { entries: entries.collect::<io::Result<_>>()?, more: child(root, "IsTruncated") == "true" })
}

/// Listings write a space as a plus.
fn decode(key: &str) -> String {
    percent_encoding::percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests;
