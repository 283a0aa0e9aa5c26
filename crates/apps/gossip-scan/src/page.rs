//! A page of results, and the steps that commit it.
//!
//! The types enforce the order. An [`Open`] page accepts items. A [`Sealed`] page is named by the hash of its content. A
//! [`Stored`] page is durable, and provides the cursor for a checkpoint. Once the checkpoint is accepted, the page is
//! [`Committed`]. Reports ignore pages that are not reachable from a checkpoint.
//!
//! This module does no I/O.

use crate::item::{Item, Key, hex};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The format version of pages, of the state file and of a distributed scan's description.
///
/// Format 1 has no format field. Format 2 adds history items and secret checks. Both can be read.
pub const FORMAT: u32 = 2;

pub(crate) fn first_format() -> u32 {
    1
}

/// Rejects data written by a newer version, because this version could overlook findings in it.
pub(crate) fn check_format(format: u32) -> Result<(), String> {
    if format > FORMAT {
        return Err(format!(
            "the data has format {format}, but this gossip-scan reads only up to {FORMAT}: upgrade it"
        ));
    }
    Ok(())
}

/// The hash of a page's content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PageName(String);

impl PageName {
    pub fn of(content: &[u8]) -> Self {
        Self(hex(&Sha256::digest(content)))
    }

    /// Parses 64 hex digits.
    pub fn parse(text: &str) -> Option<Self> {
        let valid = text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        valid.then(|| Self(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The last completed key of a range, and the page that contains it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub key: Key,
    pub page: PageName,
}

/// The first line of a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    #[serde(default = "first_format")]
    pub format: u32,
    /// The run that the page belongs to.
    pub run: String,
    /// The name of the previous page in the chain.
    pub before: Option<PageName>,
    /// The key of the first item.
    pub first: Key,
    pub items: usize,
}

#[derive(Debug)]
pub struct Page<State> {
    state: State,
}

/// Page state: accepts items in key order.
#[derive(Debug, Default)]
pub struct Open {
    items: Vec<Item>,
    bytes: u64,
    findings: usize,
}

/// Page state: immutable, and named by the hash of its content.
#[derive(Debug)]
pub struct Sealed {
    cursor: Cursor,
    content: Vec<u8>,
}

/// Page state: durable, but not yet checkpointed.
#[derive(Debug)]
pub struct Stored {
    cursor: Cursor,
}

/// Page state: checkpointed, and therefore part of the results.
#[derive(Debug)]
pub struct Committed {
    cursor: Cursor,
}

/// The limits at which a page is full.
const MAX_BYTES: u64 = 64 << 20;
const MAX_FINDINGS: usize = 1_000;
const MAX_ITEMS: usize = 20_000;

/// An item arrived out of order. This is a bug in the source's listing, and would lose or repeat results.
#[derive(Debug, thiserror::Error)]
#[error("{} is out of order in the listing", crate::text::readable(&.0.0))]
pub struct OutOfOrder(Key);

impl Page<Open> {
    pub fn new() -> Self {
        Self { state: Open::default() }
    }

    pub fn push(&mut self, item: Item) -> Result<(), OutOfOrder> {
        if self.state.items.last().is_some_and(|last| last.key >= item.key) {
            return Err(OutOfOrder(item.key));
        }
        self.state.bytes += item.bytes;
        self.state.findings += item.count_findings();
        self.state.items.push(item);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.state.items.is_empty()
    }

    pub fn is_full(&self) -> bool {
        let Open { items, bytes, findings } = &self.state;
        *bytes >= MAX_BYTES || *findings >= MAX_FINDINGS || items.len() >= MAX_ITEMS
    }

    /// Links the page to the last committed one. Returns `None` if this page is empty.
    pub fn seal(self, run: &str, before: Option<&Cursor>) -> Result<Option<Page<Sealed>>, SealError> {
        let items = self.state.items;
        let (Some(first), Some(last)) = (items.first(), items.last()) else { return Ok(None) };
        if before.is_some_and(|before| before.key >= first.key) {
            return Err(OutOfOrder(first.key.clone()).into());
        }
        let header = Header {
            format: FORMAT,
            run: run.to_owned(),
            before: before.map(|cursor| cursor.page.clone()),
            first: first.key.clone(),
            items: items.len(),
        };
        let mut content = serde_json::to_vec(&header)?;
        for item in &items {
            content.push(b'\n');
            serde_json::to_writer(&mut content, item)?;
        }
        content.push(b'\n');
        let cursor = Cursor { key: last.key.clone(), page: PageName::of(&content) };
        Ok(Some(Page { state: Sealed { cursor, content } }))
    }
}

impl Default for Page<Open> {
    fn default() -> Self {
        Self::new()
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SealError {
    #[error(transparent)]
    Order(#[from] OutOfOrder),
    #[error("cannot write a page: {0}")]
    Json(#[from] serde_json::Error),
}

impl Page<Sealed> {
    pub fn name(&self) -> &PageName {
        &self.state.cursor.page
    }

    pub fn content(&self) -> &[u8] {
        &self.state.content
    }

    /// Writes the page with `put`, which must confirm that it is durable.
    pub fn store<E>(self, put: impl FnOnce(&PageName, &[u8]) -> Result<Durable, E>) -> Result<Page<Stored>, E> {
        let Durable = put(self.name(), self.content())?;
        Ok(Page { state: Stored { cursor: self.state.cursor } })
    }
}

/// Confirms that a page survives a crash.
#[derive(Debug)]
pub struct Durable;

impl Page<Stored> {
    /// The cursor for the checkpoint.
    pub fn cursor(&self) -> &Cursor {
        &self.state.cursor
    }

    /// Call this after the checkpoint was accepted. If it was rejected, drop the page instead.
    pub fn committed(self) -> Page<Committed> {
        Page { state: Committed { cursor: self.state.cursor } }
    }
}

impl Page<Committed> {
    /// The cursor after which the next page starts.
    pub fn into_cursor(self) -> Cursor {
        self.state.cursor
    }
}

/// A page that was read from a store.
#[derive(Debug)]
pub struct Written {
    pub header: Header,
    pub items: Vec<Item>,
}

/// Why a page cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error("page {0} is damaged: its content does not match its hash")]
    Damaged(String),
    #[error("page {0} cannot be read: {1}")]
    Format(String, String),
}

impl Written {
    pub fn read(name: &PageName, content: &[u8]) -> Result<Self, PageError> {
        if PageName::of(content) != *name {
            return Err(PageError::Damaged(name.0.clone()));
        }
        let format = |reason: String| PageError::Format(name.0.clone(), reason);
        let mut lines = content.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let header: Header =
            serde_json::from_slice(lines.next().unwrap_or_default()).map_err(|error| format(error.to_string()))?;
        check_format(header.format).map_err(format)?;
        let items = lines.map(serde_json::from_slice).collect::<Result<Vec<Item>, _>>();
        let this = Self { header, items: items.map_err(|error| format(error.to_string()))? };
        if this.header.items != this.items.len() {
            return Err(format("the item count does not match the header".into()));
        }
        Ok(this)
    }
}
