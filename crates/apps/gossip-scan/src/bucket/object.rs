//! Reads an object in ranges, and resumes an interrupted download.

use super::request::Request;
use super::{Bucket, BucketError, Response, header};
use std::io::{self, Read};
use ureq::BodyReader;
use ureq::http::Method;

/// Bytes per request: small enough to download before the timeout.
const PART: u64 = 16 << 20;
/// The maximum number of consecutive retries of a download that makes no progress.
const MAX_INTERRUPTIONS: u32 = 5;

pub struct Object {
    bucket: Bucket,
    key: String,
    /// The ETag of the first range. All later ranges must have the same ETag.
    tag: String,
    size: u64,
    offset: u64,
    /// The rest of the current range, and its end offset.
    part: Option<(BodyReader<'static>, u64)>,
    interruptions: u32,
}

impl std::fmt::Debug for Object {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Object({:?} in {:?})", self.key, self.bucket)
    }
}

impl Bucket {
    /// Opens an object that is not empty.
    pub fn read(&self, key: &str) -> Result<Object, BucketError> {
        let mut object = Object {
            bucket: self.clone(),
            key: key.to_owned(),
            tag: String::new(),
            size: u64::MAX,
            offset: 0,
            part: None,
            interruptions: 0,
        };
        object.next_part()?;
        Ok(object)
    }
}

impl Object {
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The object's ETag.
    pub fn tag(&self) -> &str {
        &self.tag
    }

    fn next_part(&mut self) -> Result<(), BucketError> {
        let last = self.offset.saturating_add(PART).min(self.size) - 1;
        let mut headers =
            vec![("range", format!("bytes={}-{last}", self.offset)), ("accept-encoding", "identity".into())];
        if !self.tag.is_empty() {
            headers.push(("if-match", self.tag.clone()));
        }
        let request = Request { headers: &headers, ..Request::new(Method::GET, &self.key) };
        let response = self.bucket.send(&request, Ok)?;
        let (from, size) =
            range(&response).ok_or_else(|| BucketError::Object("the store did not report its size".into()))?;
        let tag = header(&response, "etag").to_owned();
        if from != self.offset {
            return Err(BucketError::Object("the store returned the wrong byte range".into()));
        }
        if self.offset > 0 && (size != self.size || tag != self.tag) {
            return Err(BucketError::Changed);
        }
        let end = if response.status() == 206 { (last + 1).min(size) } else { size };
        (self.size, self.tag) = (size, tag);
        self.part = Some((response.into_body().into_with_config().limit(u64::MAX).reader(), end));
        Ok(())
    }
}

/// The response's offset in the object, and the object's size.
fn range(response: &Response) -> Option<(u64, u64)> {
    if response.status() != 206 {
        // A store may ignore the range and send the whole object.
        return Some((0, header(response, "content-length").parse().ok()?));
    }
    let (range, size) = header(response, "content-range").strip_prefix("bytes ")?.split_once('/')?;
    Some((range.split_once('-')?.0.parse().ok()?, size.parse().ok()?))
}

impl Read for Object {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.offset < self.size && !buffer.is_empty() {
            let Some((part, end)) = &mut self.part else {
                self.next_part()?;
                continue;
            };
            let left = usize::try_from(*end - self.offset).unwrap_or(usize::MAX).min(buffer.len());
            match part.read(&mut buffer[..left]) {
                Ok(read) if read > 0 => {
                    self.offset += read as u64;
                    self.interruptions = 0;
                    if self.offset == *end {
                        // Reading to the end of the response lets the connection be reused.
                        _ = part.read(&mut [0]);
                        self.part = None;
                    }
                    return Ok(read);
                }
                _ if self.interruptions < MAX_INTERRUPTIONS => {
                    self.interruptions += 1;
                    self.part = None;
                }
                Ok(_) => return Err(io::Error::other("the download was interrupted repeatedly")),
                Err(error) => return Err(io::Error::other(format!("the download was interrupted: {error}"))),
            }
        }
        Ok(0)
    }
}
