//! The result of scanning one entry: the record that stored results consist of.

use crate::confidence::Evidence;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::cell::Cell;
use std::collections::HashMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Replaces a secret in a report.
pub(crate) const REDACTED: &str = "REDACTED";

/// An entry's name within its source, such as a file's relative path. Keys are sorted as bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub Vec<u8>);

impl Key {
    /// Splits a key of a history scan into the repository's name and the rest.
    pub(crate) fn split_repository(&self) -> (&[u8], &[u8]) {
        memchr::memchr(0, &self.0).map_or((&self.0, &[]), |at| (&self.0[..at], &self.0[at + 1..]))
    }

    pub(crate) fn is_file(&self) -> bool {
        !self.0.contains(&0)
    }
}

/// The result for one file or commit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Item {
    pub key: Key,
    /// The version that was scanned. `None` forces the next scan to read the entry again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Version>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub bytes: u64,
    /// The findings, sorted by position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub found: Vec<Found>,
    /// Why the entry was not scanned completely.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
    /// In a history scan, the results by file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Box<Revision>>,
}

/// The results for one entry of a repository.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revision {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<Commit>,
    /// The files that have findings or were not scanned. Their keys are paths in the repository.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<Item>,
    /// The repository's own rules that the report needs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<RuleInfo>,
    /// The repository's `.gitleaksignore`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignore_list: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The properties of a rule that reports use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleInfo {
    pub id: String,
    /// Other ids by which baselines and ignore lists can refer to the rule's findings.
    pub aliases: Vec<String>,
    pub description: String,
    pub documentation: String,
    pub tags: Vec<String>,
}

impl RuleInfo {
    /// The id and the aliases.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.id).chain(&self.aliases).map(String::as_str)
    }
}

/// An opaque value that changes whenever an entry's content does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    inode: u64,
    size: u64,
    changed: i64,
}

/// File system clocks are coarse, so a file that changed more recently can change again unnoticed.
const MIN_FILE_AGE: Duration = Duration::from_secs(2);

impl Version {
    /// Uses the ctime, which a user cannot backdate. Returns `None` for a file that has just changed.
    pub fn of_file(file: &Metadata) -> Option<Self> {
        let limit = (SystemTime::now() - MIN_FILE_AGE).duration_since(SystemTime::UNIX_EPOCH).ok()?.as_nanos();
        let changed = file.ctime().checked_mul(1_000_000_000)?.checked_add(file.ctime_nsec())?;
        (i128::from(changed) <= i128::try_from(limit).ok()?).then(|| Self {
            inode: file.ino(),
            size: file.len(),
            changed,
        })
    }

    /// Uses any bytes that identify the content, such as an ETag.
    pub fn of_tag(tag: &[u8], size: u64) -> Self {
        let inode = Sha256::digest(tag).iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
        Self { inode, size, changed: 0 }
    }

    pub(crate) fn size(self) -> u64 {
        self.size
    }
}

/// A finding. Lines and columns start at 1, columns count characters, and the end is inclusive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Found {
    pub rule: String,
    /// 0 if the rule matched the file's name.
    pub start_line: u64,
    pub end_line: u64,
    pub start_column: u64,
    pub end_column: u64,
    pub entropy: f64,
    pub secret: SecretId,
    /// See [`secret_check`]. Absent in format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<u16>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub evidence: Evidence,
    /// The name that the secret is assigned to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<Box<str>>,
    /// In a history scan, how many copies of this secret precede it in the file.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copy: u32,
    /// The path inside an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<Box<str>>,
    /// The commit that added the secret. Stored once, in the [`Revision`].
    #[serde(skip)]
    pub commit: Option<Arc<Commit>>,
    /// The redacted text before the secret. Never stored.
    #[serde(skip)]
    pub context: Option<Box<str>>,
    /// The secret and its match. Never stored.
    #[serde(skip)]
    pub text: Option<Box<Text>>,
}

/// A commit or an annotated tag. Detected secrets are redacted from its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Commit {
    pub id: String,
    pub author: String,
    pub email: String,
    pub date: String,
    /// The first line of the message.
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Text {
    pub secret: String,
    /// The whole match of the rule's regex.
    pub matched: String,
}

impl Item {
    pub fn new(key: Key) -> Self {
        Self { key, version: None, bytes: 0, found: Vec::new(), skipped: None, revision: None }
    }

    pub fn unscanned(key: Key, reason: String) -> Self {
        Self { skipped: Some(reason), ..Self::new(key) }
    }

    /// This item, and the files of its revision.
    pub fn files(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.revision.iter().flat_map(|revision| &revision.files))
    }

    /// The files of this item's revision, or the item itself if it has no revision.
    pub(crate) fn files_mut(&mut self) -> impl Iterator<Item = &mut Self> {
        if self.revision.is_none() {
            return std::slice::from_mut(self).iter_mut();
        }
        self.revision.as_mut().map(|revision| revision.files.iter_mut()).unwrap_or_default()
    }

    pub fn count_findings(&self) -> usize {
        self.files().map(|file| file.found.len()).sum()
    }

    /// Whether everything in this item was scanned.
    pub fn is_complete(&self) -> bool {
        self.files().all(|file| file.skipped.is_none())
    }

    pub fn is_clean(&self) -> bool {
        self.count_findings() == 0 && self.is_complete()
    }

    /// Removes the findings that an earlier scan of the same entry reported, even if they moved. Additional copies are kept.
    pub fn forget(&mut self, old: &Item) {
        let old: HashMap<&Key, &Item> = old.files().map(|file| (&file.key, file)).collect();
        for file in self.files_mut() {
            let mut copies = HashMap::<(SecretId, &str), Cell<usize>>::new();
            for found in old.get(&file.key).into_iter().flat_map(|old| &old.found) {
                *copies.entry((found.secret, &found.rule)).or_default().get_mut() += 1;
            }
            file.found.retain(|found| {
                let left = copies.get(&(found.secret, found.rule.as_str()));
                left.is_none_or(|left| left.replace(left.get().saturating_sub(1)) == 0)
            });
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A checksum that lets a redacted baseline distinguish different secrets at the same position.
///
/// The checksum is short, so that it cannot confirm a guess: 16 bits, or 8 for a secret with less than 80 bits of entropy.
pub fn secret_check(secret: &str, entropy: f64) -> u16 {
    let hash = Sha256::new().chain_update("gossip-scan check\0").chain_update(secret).finalize();
    let is_long = secret.len() as f64 * entropy >= 80.0;
    u16::from_le_bytes([hash[0], if is_long { hash[1] } else { 0 }])
}

/// A keyed hash of a secret. Testing a guess requires the key.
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
    hex::encode(bytes)
}

pub(crate) fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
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
        bytes.map(Self).ok_or_else(|| serde::de::Error::custom("a secret id must have 32 hex digits"))
    }
}

/// A key in JSON: a string if it is UTF-8, otherwise hex.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum JsonKey<'a> {
    #[serde(borrow)]
    Text(std::borrow::Cow<'a, str>),
    Bytes {
        hex: String,
    },
}

impl Serialize for Key {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let written = match std::str::from_utf8(&self.0) {
            Ok(text) => JsonKey::Text(text.into()),
            Err(_) => JsonKey::Bytes { hex: hex(&self.0) },
        };
        written.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match JsonKey::deserialize(deserializer)? {
            JsonKey::Text(text) => Ok(Self(text.into_owned().into_bytes())),
            JsonKey::Bytes { hex } => {
                from_hex(&hex).map(Self).ok_or_else(|| serde::de::Error::custom("a key is not hexadecimal"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_round_trip_without_the_secret() {
        let id = SecretKey::new([7; 32]).id("hunter2");
        let text = Some(Box::new(Text { secret: "hunter2".into(), matched: "pw=hunter2".into() }));
        let found = Found {
            rule: "pw".into(),
            start_line: 1,
            end_line: 2,
            start_column: 3,
            end_column: 4,
            entropy: 2.5,
            secret: id,
            member: Some("inner".into()),
            check: Some(7),
            evidence: Evidence::of_score(80),
            name: Some("pw".into()),
            copy: 1,
            commit: None,
            context: None,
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
