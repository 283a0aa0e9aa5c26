//! What is known of one file after it was read: the row that results are made of.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fmt::Write;
use std::sync::Arc;

/// A file's path below the root of its source, as bytes. Keys are in byte order everywhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub Vec<u8>);

/// One file, read once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Item {
    pub key: Key,
    /// How the file looked when it was read. None: read it again next time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Version>,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub bytes: u64,
    /// By place.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub found: Vec<Found>,
    /// Why it could not be read, or not wholly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
}

/// Changes whenever a file does, because a user cannot set the change time back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub inode: u64,
    pub size: u64,
    /// In nanoseconds since 1970.
    pub changed: i64,
}

/// A secret at a place. Lines and columns count from 1, columns in characters; the end belongs to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Found {
    pub rule: String,
    /// 0: the file itself is the secret, by its name.
    pub start_line: u64,
    pub end_line: u64,
    pub start_column: u64,
    pub end_column: u64,
    pub entropy: f64,
    pub secret: SecretId,
    /// In an archive: the file within it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The first commit that has it there, in the history of a repository.
    #[serde(skip)]
    pub commit: Option<Arc<Commit>>,
    /// The words themselves, which are never stored.
    #[serde(skip)]
    pub text: Option<Text>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    pub id: String,
    pub author: String,
    pub email: String,
    pub date: String,
    /// Its first line.
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Text {
    pub secret: String,
    /// All that the rule's expression matched.
    pub matched: String,
}

impl Item {
    pub fn new(key: Key) -> Self {
        Self { key, version: None, bytes: 0, found: Vec::new(), skipped: None }
    }

    /// Whether a report has to mention it.
    pub fn is_clean(&self) -> bool {
        self.found.is_empty() && self.skipped.is_none()
    }

    /// Takes out what an earlier state of the same file had, wherever in the file it was. Copies that were added stay.
    pub fn forget(&mut self, old: &Item) {
        let mut old: Vec<_> = old.found.iter().map(|found| (&found.rule, found.secret)).collect();
        self.found.retain(|found| match old.iter().position(|old| *old == (&found.rule, found.secret)) {
            Some(at) => {
                old.swap_remove(at);
                false
            }
            None => true,
        });
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Tells equal secrets without saying what they are. Only who has the key can find out whether a guess is right.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SecretId([u8; 16]);

/// Turns secrets into [`SecretId`]s.
#[derive(Clone)]
pub struct SecretKey([u8; 32]);

impl SecretKey {
    pub fn new(key: [u8; 32]) -> Self {
        Self(key)
    }

    pub fn id(&self, secret: &str) -> SecretId {
        let hash = Sha256::new().chain_update(self.0).chain_update(secret).finalize();
        let mut id = [0; 16];
        id.copy_from_slice(&hash[..16]);
        SecretId(id)
    }
}

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretKey")
    }
}

impl std::fmt::Debug for SecretId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    bytes.iter().for_each(|byte| _ = write!(text, "{byte:02x}"));
    text
}

pub(crate) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let pair = |pair: &[u8]| u8::try_from(digit(pair[0])? * 16 + digit(*pair.get(1)?)?).ok();
    text.as_bytes().chunks(2).map(pair).collect()
}

impl Serialize for SecretId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex(&self.0))
    }
}

impl<'de> Deserialize<'de> for SecretId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = from_hex(&text).and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or_else(|| serde::de::Error::custom("a secret's id has 32 hex digits"))
    }
}

/// A key in JSON: text where it is text, so that people can read it.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Written<'a> {
    #[serde(borrow)]
    Text(std::borrow::Cow<'a, str>),
    Bytes {
        hex: String,
    },
}

impl Serialize for Key {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let written = match std::str::from_utf8(&self.0) {
            Ok(text) => Written::Text(text.into()),
            Err(_) => Written::Bytes { hex: hex(&self.0) },
        };
        written.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Written::deserialize(deserializer)? {
            Written::Text(text) => Ok(Self(text.into_owned().into_bytes())),
            Written::Bytes { hex } => {
                from_hex(&hex).map(Self).ok_or_else(|| serde::de::Error::custom("a key is not hexadecimal"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_comes_back_as_it_was_without_the_secret() {
        let id = SecretKey::new([7; 32]).id("hunter2");
        let text = Some(Text { secret: "hunter2".into(), matched: "pw=hunter2".into() });
        let found = Found {
            rule: "pw".into(),
            start_line: 1,
            end_line: 2,
            start_column: 3,
            end_column: 4,
            entropy: 2.5,
            secret: id,
            member: Some("inner".into()),
            commit: None,
            text,
        };
        for key in [&b"a/b"[..], b"na\xefve", b"back\\xef"] {
            let mut item = Item { found: vec![found.clone()], ..Item::new(Key(key.to_vec())) };
            let json = serde_json::to_string(&item).expect("JSON");
            assert!(!json.contains("hunter2"), "{json}");
            item.found[0].text = None;
            assert_eq!(serde_json::from_str::<Item>(&json).expect("JSON"), item);
        }
        assert_ne!(id, SecretKey::new([8; 32]).id("hunter2"));
    }
}
