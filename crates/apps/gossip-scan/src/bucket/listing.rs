//! Lists objects with ListObjectsV2.

use super::request::Request;
use super::{Bucket, BucketError, read_body};
use std::io;
use ureq::http::Method;

/// The most keys that a store returns in one response.
pub const MAX_PAGE: usize = 1_000;

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    pub size: u64,
    /// The object's ETag.
    pub tag: String,
}

/// One response. A truncated page can be short or even empty.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) entries: Vec<Entry>,
    is_truncated: bool,
    token: String,
}

/// The query parameter that selects a page, and its value.
type Position = (&'static str, String);

impl Bucket {
    /// The objects whose keys start with `prefix` and follow `after`, in the store's order. Ends after an error.
    pub fn list(
        &self,
        prefix: &str,
        after: &str,
        page_size: usize,
    ) -> impl Iterator<Item = Result<Entry, BucketError>> + Send + use<> {
        let bucket = self.clone();
        let prefix = prefix.to_owned();
        let mut next = Some(("start-after", after.to_owned()));
        let pages = std::iter::from_fn(move || {
            let page = bucket.list_page(&prefix, &next.take()?, page_size);
            Some(page.map(|(entries, following)| {
                next = following;
                entries
            }))
        });
        pages.flat_map(|page| page.map_or_else(|error| vec![Err(error)], |page| page.into_iter().map(Ok).collect()))
    }

    fn list_page(
        &self,
        prefix: &str,
        position: &Position,
        page_size: usize,
    ) -> Result<(Vec<Entry>, Option<Position>), BucketError> {
        let size = page_size.to_string();
        let mut query = vec![("encoding-type", "url"), ("list-type", "2"), ("max-keys", &size), ("prefix", prefix)];
        query.extend((!position.1.is_empty()).then_some((position.0, position.1.as_str())));
        let request = Request { query: &query, ..Request::new(Method::GET, "") };
        let Page { entries, is_truncated, token } =
            self.send(&request, |response| parse_page(&read_body(response)?))?;
        if entries.iter().any(|entry| !entry.key.starts_with(prefix)) {
            return Err(self.fail("the store lists keys outside the requested prefix"));
        }
        let next = match entries.last() {
            _ if !is_truncated => return Ok((entries, None)),
            _ if !token.is_empty() => Some(("continuation-token", token)),
            last => last.map(|last| ("start-after", last.key.clone())),
        };
        match next {
            Some(next) if next != *position => Ok((entries, Some(next))),
            _ => Err(self.fail("the store returned a truncated listing without a continuation token")),
        }
    }

    /// Whether the store lists a prefix in the byte order of its keys.
    ///
    /// AWS guarantees this for ordinary buckets. Any other store is checked by listing the whole prefix, because detecting
    /// out-of-order keys during a scan would be too late: a shard could already have skipped keys.
    pub fn lists_in_order(&self, prefix: &str) -> Result<bool, BucketError> {
        if self.0.endpoint.is_none() && !self.name().ends_with("--x-s3") {
            return Ok(true);
        }
        let mut previous = String::new();
        for entry in self.list(prefix, "", MAX_PAGE) {
            let key = entry?.key;
            if key <= previous {
                return Ok(false);
            }
            previous = key;
        }
        Ok(true)
    }
}

pub(super) fn parse_page(xml: &[u8]) -> io::Result<Page> {
    let invalid = |what: String| {
        io::Error::new(io::ErrorKind::InvalidData, format!("the response is not a bucket listing: {what}"))
    };
    let text = std::str::from_utf8(xml).map_err(|error| invalid(error.to_string()))?;
    let document = roxmltree::Document::parse(text).map_err(|error| invalid(error.to_string()))?;
    let root = document.root_element();
    if root.tag_name().name() != "ListBucketResult" {
        return Err(invalid(format!("the root element is {:?}", root.tag_name().name())));
    }
    // Stores use different XML namespaces.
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
    let token = child(root, "NextContinuationToken");
    let is_truncated = match child(root, "IsTruncated").trim().to_ascii_lowercase().as_str() {
        "true" | "1" => true,
        "false" | "0" => false,
        _ => !token.is_empty(),
    };
    Ok(Page { entries: entries.collect::<io::Result<_>>()?, is_truncated, token })
}

/// Listings encode a space as a plus sign.
fn decode(key: &str) -> String {
    percent_encoding::percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned()
}
