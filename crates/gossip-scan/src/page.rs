//! A page of results on its way to being counted.
//!
//! The way has one direction, which the types hold: a page that is [`Open`] takes items, one that is [`Sealed`] has a name
//! made of its content, one that is [`Stored`] is durable, and only that one has a cursor to hand in as a checkpoint. When
//! the checkpoint is accepted the page is [`Committed`] and counts. A page that no checkpoint reaches does not exist.
//!
//! Nothing here reads or writes: who does hands in what came of it.

use crate::item::{Item, Key, hex};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Names a page by its content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PageName(String);

impl PageName {
    pub fn of(content: &[u8]) -> Self {
        Self(hex(&Sha256::digest(content)))
    }

    /// A name as it was written: 64 hex digits.
    pub fn parse(text: &str) -> Option<Self> {
        let valid = text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        valid.then(|| Self(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// How far a range of keys is done, and the newest page with its results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub key: Key,
    pub page: PageName,
}

/// The first line of a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The run that the page belongs to.
    pub run: String,
    /// The page with the results before these.
    pub before: Option<PageName>,
    /// The key of the first item.
    pub first: Key,
    pub items: usize,
}

#[derive(Debug)]
pub struct Page<State> {
    state: State,
}

/// Takes items, in the order of their keys.
#[derive(Debug, Default)]
pub struct Open {
    items: Vec<Item>,
    bytes: u64,
    findings: usize,
}

/// Has its content and thereby its name.
#[derive(Debug)]
pub struct Sealed {
    cursor: Cursor,
    content: Vec<u8>,
}

/// Is durable.
#[derive(Debug)]
pub struct Stored {
    cursor: Cursor,
}

/// Counts.
#[derive(Debug)]
pub struct Committed {
    cursor: Cursor,
}

/// When a page is full.
const MOST_BYTES: u64 = 64 << 20;
const MOST_FINDINGS: usize = 1_000;
const MOST_ITEMS: usize = 20_000;

/// An item arrived out of order. This is a bug in the source's listing, and would lose or repeat results.
#[derive(Debug, thiserror::Error)]
#[error("{} does not come after the file before it", crate::text::readable(&.0.0))]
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
        self.state.findings += item.found.len();
        self.state.items.push(item);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.state.items.is_empty()
    }

    pub fn is_full(&self) -> bool {
        let Open { items, bytes, findings } = &self.state;
        *bytes >= MOST_BYTES || *findings >= MOST_FINDINGS || items.len() >= MOST_ITEMS
    }

    /// Closes the page behind the last one that counts. None: there is nothing in it.
    pub fn seal(self, run: &str, before: Option<&Cursor>) -> Result<Option<Page<Sealed>>, SealError> {
        let items = self.state.items;
        let (Some(first), Some(last)) = (items.first(), items.last()) else { return Ok(None) };
        if before.is_some_and(|before| before.key >= first.key) {
            return Err(OutOfOrder(first.key.clone()).into());
        }
        let header = Header {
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

    /// Hands the page to a store. Only a store that calls it durable turns it into one that can be committed.
    pub fn store<E>(self, put: impl FnOnce(&PageName, &[u8]) -> Result<Durable, E>) -> Result<Page<Stored>, E> {
        let Durable = put(self.name(), self.content())?;
        Ok(Page { state: Stored { cursor: self.state.cursor } })
    }
}

/// A store's word that a page will be there after a crash.
#[derive(Debug)]
pub struct Durable;

impl Page<Stored> {
    /// What to hand in as the checkpoint.
    pub fn cursor(&self) -> &Cursor {
        &self.state.cursor
    }

    /// Call this after the checkpoint was accepted. If it was rejected, drop the page instead.
    pub fn committed(self) -> Page<Committed> {
        Page { state: Committed { cursor: self.state.cursor } }
    }
}

impl Page<Committed> {
    /// Where the next page goes on.
    pub fn into_cursor(self) -> Cursor {
        self.state.cursor
    }
}

/// A page as it is read again.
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
        let header =
            serde_json::from_slice(lines.next().unwrap_or_default()).map_err(|error| format(error.to_string()))?;
        let items = lines.map(serde_json::from_slice).collect::<Result<Vec<Item>, _>>();
        let this = Self { header, items: items.map_err(|error| format(error.to_string()))? };
        if this.header.items != this.items.len() {
            return Err(format("its item count is wrong".into()));
        }
        Ok(this)
    }
}
